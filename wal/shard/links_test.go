package shard

import (
	"slices"
	"testing"

	"thermocline/wal/transport"
)

// tickLosing is tick, while the network loses some messages.
func (c *testCluster) tickLosing(ticks int, lost func(*transport.Message) bool) {
	for range ticks {
		c.tickHolding(func(m *transport.Message) bool {
			if !lost(m) {
				return false
			}
			releaseMessage(m)
			return true
		})
	}
}

// tickHolding is one tick, in which the messages that take accepts are not delivered.
func (c *testCluster) tickHolding(take func(*transport.Message) bool) {
	for _, id := range c.order {
		c.replicas[id].core.Tick()
	}
	for busy := true; busy; {
		busy = false
		for _, id := range c.order {
			busy = c.flush(c.replicas[id]) || busy
		}
		messages := c.messages
		c.messages = nil
		for _, m := range messages {
			busy = true
			if !take(m) {
				c.deliver(m)
			}
		}
	}
}

// entriesFrom is a link that passes only what fits one packet, and no entries.
func entriesFrom(r *testReplica) func(*transport.Message) bool {
	const packet = 1500
	return func(m *transport.Message) bool {
		return m.From == uint64(r.id) && (len(m.Raft.GetEntries()) > 0 || len(m.Raft.GetContext()) > packet)
	}
}

func (c *testCluster) leading() *testReplica {
	at := slices.IndexFunc(c.order, func(id ReplicaID) bool { return c.replicas[id].core.at.ready() })
	if at < 0 {
		c.t.Fatal("nobody leads")
	}
	return c.replicas[c.order[at]]
}

func TestALeaderWhoseEntriesDoNotArriveGivesWay(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	old, _, _ := c.trio()
	timeout := old.core.o.ElectionTicks
	c.put(old, AcksAll, put(1))
	c.tickLosing((stuckTimeouts+4)*timeout, entriesFrom(old))

	next := c.leading()
	outcome := c.put(next, AcksAll, put(2))
	c.tickLosing(3, entriesFrom(old))
	outcome.wantErr(t, nil)
	if next == old || next.core.TransferLeader(old.id) {
		t.Fatal("the replica that has given way leads again")
	}

	c.tickLosing(forgetTimeouts*timeout, entriesFrom(old))
	if next.core.TransferLeader(old.id) {
		t.Fatal("it leads again while its links are as bad as before")
	}

	round, term := probeTimeouts*timeout, next.core.at.term
	for range 2 * probesNeeded {
		c.tick(round)
		c.tickLosing(round, entriesFrom(old))
	}
	if next.core.TransferLeader(old.id) {
		t.Fatal("it leads again while only every other large message arrives")
	}

	c.tick((probesNeeded + 2) * round)
	if next.core.at.term != term || !next.core.at.leads() {
		t.Fatal("the probes have disturbed the leader")
	}
	if !next.core.TransferLeader(old.id) {
		t.Error("it does not lead again, though its links are mended")
	}
}

// A wrong MTU may break the connection for heartbeats too, and no TLS handshake passes it. The two others still reach each other.
func TestALeaderGivesWayThoughItHearsOnlyOneFollower(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	old, _, unheard := c.trio()
	lost := func(m *transport.Message) bool {
		between := []uint64{uint64(old.id), uint64(unheard.id)}
		return entriesFrom(old)(m) || slices.Contains(between, m.From) && slices.Contains(between, m.To)
	}

	c.put(old, AcksAll, put(1))
	c.tickLosing((stuckTimeouts+8)*old.core.o.ElectionTicks, lost)

	outcome := c.put(c.leading(), AcksAll, put(2))
	c.tickLosing(3, lost)
	outcome.wantErr(t, nil)
}

func TestALeaderStaysWhereNoOtherWouldDoBetter(t *testing.T) {
	for name, hinder := range map[string]func(f, g *testReplica) (entriesLost bool){
		"the followers' disks are slow": func(f, g *testReplica) bool { f.slow, g.slow = true, true; return false },
		"the other two are no majority": func(_, g *testReplica) bool { g.cut = true; return true },
	} {
		c := newTestCluster(t, 3, nil)
		l, f, g := c.trio()
		term, entriesLost := l.core.at.term, hinder(f, g)
		c.put(l, AcksAll, put(1))
		c.tickLosing(4*stuckTimeouts*l.core.o.ElectionTicks, func(m *transport.Message) bool { return entriesLost && entriesFrom(l)(m) })
		if !l.core.at.leads() || l.core.at.term != term {
			t.Errorf("%s: the leader has given way", name)
		}
	}
}

func TestAReplicaThatHasGivenWayLeadsIfNoOtherCan(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	l, _, g := c.trio()
	c.put(l, AcksAll, put(1))
	for l.core.at.leads() {
		c.tickLosing(1, entriesFrom(l))
	}

	g.cut = true // The third one's log is shorter, so it gets no majority.
	c.tick((lastResortTimeouts + 5) * l.core.o.ElectionTicks)
	if c.leading() != l {
		t.Error("another replica leads")
	}
}

func TestAReplicaHasCaughtUpOnceItIsInSync(t *testing.T) {
	for _, set := range []*InSyncOptions{nil, {}} {
		c := newTestCluster(t, 3, func(o *Options) { o.InSync = set })
		l, f, _ := c.trio()
		f.cut = true
		c.tick(60)
		c.acknowledged(l, 1)

		c.start(f)
		f.cut = false
		c.tickLosing(20, func(m *transport.Message) bool { return m.To == uint64(f.id) && len(m.Raft.GetEntries()) > 0 })
		if f.core.at.lead != uint64(l.id) || f.core.links.caughtUp {
			t.Fatalf("with a set: %v; a replica that knows its leader and lacks an entry has caught up: %v", set != nil, f.core.links.caughtUp)
		}

		c.tick(60)
		if !f.core.links.caughtUp || !l.core.links.caughtUp {
			t.Errorf("with a set: %v; the follower has caught up: %v, and the leader: %v", set != nil, f.core.links.caughtUp, l.core.links.caughtUp)
		}
	}
}

// Metadata responses wait while a replica expects a leader, so it must not expect one for long.
func TestAReplicaExpectsALeaderForAWhile(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	leader, follower, _ := c.trio()
	everything := func(*transport.Message) bool { return true }

	for range staleTicks {
		c.tick(1)
		if leader.core.Leadership().Electing || follower.core.Leadership().Electing {
			t.Fatal("expected no election while heartbeats arrive")
		}
	}

	c.tickLosing(missedTicks+1, everything)
	if !follower.core.Leadership().Electing {
		t.Error("expected an election after a missed heartbeat")
	}

	c.tickLosing(electingTicks, everything)
	if follower.core.Leadership().Electing {
		t.Error("expected the follower to have given up waiting")
	}
}

// Writers have waited for the leader to give way. They need not wait as long again for it to leave the in-sync set.
func TestAReplicaThatHasGivenWayIsNotWaitedForLong(t *testing.T) {
	c, old := inSyncCluster(t, InSyncOptions{})
	bothWays := func(m *transport.Message) bool {
		return entriesFrom(old)(m) || m.To == uint64(old.id) && len(m.Raft.GetEntries()) > 0
	}

	c.put(old, AcksAll, put(1))
	for !c.replicas[2].core.at.ready() && !c.replicas[3].core.at.ready() {
		c.tickLosing(1, bothWays)
	}

	outcome := c.put(c.leading(), AcksAll, put(2))
	c.tickLosing(old.core.o.InSync.LagTicks/4, bothWays)
	outcome.wantErr(t, nil)
	c.wantRecord(2, 3)
}
