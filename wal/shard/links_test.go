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

// entriesFrom is a link that passes no entries.
func entriesFrom(r *testReplica) func(*transport.Message) bool {
	return func(m *transport.Message) bool { return m.From == uint64(r.id) && len(m.Raft.GetEntries()) > 0 }
}

// setLinks has a replica's transport tell of the links to some peers.
func (c *testCluster) setLinks(from ReplicaID, state transport.LinkState, to ...ReplicaID) {
	r := c.replicas[from]
	if r.links == nil {
		r.links = map[uint64]transport.LinkState{}
	}
	for _, peer := range to {
		r.links[uint64(peer)] = state
	}
}

func (c *testCluster) leading() *testReplica {
	at := slices.IndexFunc(c.order, func(id ReplicaID) bool { return c.replicas[id].core.at.ready() })
	if at < 0 {
		c.t.Fatal("nobody leads")
	}
	return c.replicas[c.order[at]]
}

// successorOf ticks until another replica leads. Raft draws its time-outs, so votes may be split several times.
func (c *testCluster) successorOf(old *testReplica, lost func(*transport.Message) bool) *testReplica {
	for range 100 * old.core.o.ElectionTicks {
		c.tickLosing(1, lost)
		for _, r := range c.replicas {
			if r != old && r.core.at.ready() {
				return r
			}
		}
	}
	c.t.Fatal("no other replica leads")
	return nil
}

func TestAFormerLeaderThatGetsNoEntriesAnswersItsClients(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	old, f, g := c.trio()
	bothWays := func(m *transport.Message) bool {
		return len(m.Raft.GetEntries()) > 0 && (m.From == uint64(old.id) || m.To == uint64(old.id))
	}

	held := c.put(old, AcksAll, put(1))
	c.setLinks(old.id, transport.LinkStalled, f.id, g.id)
	next := c.successorOf(old, bothWays)
	if held.done != 0 {
		t.Fatalf("expected it to wait for the new leader's entries at first, found %+v", held.out)
	}

	c.tickLosing((deposedTimeouts+1)*old.core.o.ElectionTicks, bothWays)
	held.wantErr(t, ErrUnknownFate)

	// The entries that come in the end answer nobody twice.
	c.setLinks(old.id, transport.LinkUp, f.id, g.id)
	c.put(next, AcksAll, put(2))
	c.tick(old.core.o.ElectionTicks)
	held.wantErr(t, ErrUnknownFate)
	c.wantLogs(1)
}

func TestALeaderWhoseEntriesDoNotArriveGivesWay(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	old, f, g := c.trio()
	timeout := old.core.o.ElectionTicks
	c.put(old, AcksAll, put(1))
	c.setLinks(old.id, transport.LinkStalled, f.id, g.id)

	next := c.successorOf(old, entriesFrom(old))
	outcome := c.put(next, AcksAll, put(2))
	c.tickLosing(3, entriesFrom(old))
	outcome.wantErr(t, nil)

	c.tickLosing(100*timeout, entriesFrom(old))
	if old.core.at.leads() || next.core.TransferLeader(old.id) {
		t.Fatal("it leads again while its links are as bad as before")
	}

	c.setLinks(old.id, transport.LinkUp, f.id, g.id)
	c.tick(timeout)
	if !next.core.TransferLeader(old.id) {
		t.Error("it does not lead again, though its links are mended")
	}
}

// A wrong MTU may break the connection for heartbeats too, and no TLS handshake passes it. The two others still reach each other.
func TestALeaderGivesWayThoughItHearsOnlyOneFollower(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	old, heard, unheard := c.trio()
	lost := func(m *transport.Message) bool {
		between := []uint64{uint64(old.id), uint64(unheard.id)}
		return entriesFrom(old)(m) || slices.Contains(between, m.From) && slices.Contains(between, m.To)
	}

	c.put(old, AcksAll, put(1))
	c.setLinks(old.id, transport.LinkStalled, heard.id)
	c.setLinks(old.id, transport.LinkDown, unheard.id)

	outcome := c.put(c.successorOf(old, lost), AcksAll, put(2))
	c.tickLosing(3, lost)
	outcome.wantErr(t, nil)
}

func TestALeaderStaysWhereNoOtherWouldDoBetter(t *testing.T) {
	const stalled, down = transport.LinkStalled, transport.LinkDown

	for name, hinder := range map[string]func(c *testCluster, l, f, g *testReplica){
		"its links are only full": func(*testCluster, *testReplica, *testReplica, *testReplica) {},
		"one link still passes":   func(c *testCluster, l, f, _ *testReplica) { c.setLinks(l.id, stalled, f.id) },
		"the other two are no majority": func(c *testCluster, l, f, g *testReplica) {
			g.cut = true
			c.tick((askerTimeouts + 2) * l.core.o.ElectionTicks) // It may have stood in the first election.
			c.setLinks(l.id, stalled, f.id)
			c.setLinks(l.id, down, g.id)
		},
		"the links of the others have stalled too": func(c *testCluster, l, f, g *testReplica) {
			c.setLinks(f.id, stalled, l.id, g.id)
			c.setLinks(g.id, stalled, l.id, f.id)
			c.tick(2)
			c.setLinks(l.id, stalled, f.id, g.id)
		},
	} {
		c := newTestCluster(t, 3, nil)
		l, f, g := c.trio()
		term := l.core.at.term
		hinder(c, l, f, g)

		c.put(l, AcksAll, put(1))
		const ticks = 300
		c.tickLosing(ticks, entriesFrom(l))
		if !l.core.at.leads() || l.core.at.term != term {
			t.Errorf("%s: the leader has given way", name)
		}
		if waited := l.core.Status().CommitWaitTicks; waited < ticks-2 || waited > ticks {
			t.Errorf("%s: expected its status to tell of %d ticks without a commit, found %d", name, ticks, waited)
		}
	}
}

func TestAReplicaThatHasGivenWayLeadsIfNoOtherCan(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	l, f, g := c.trio()
	c.put(l, AcksAll, put(1))
	c.setLinks(l.id, transport.LinkStalled, f.id, g.id)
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

func TestAReplicaKnowsThatItHasFallenBehind(t *testing.T) {
	for _, set := range []*InSyncOptions{nil, {}} {
		c := newTestCluster(t, 3, func(o *Options) { o.InSync = set })
		l, f, other := c.trio()
		c.tick(60)

		f.cut = true
		c.tick(60)
		c.acknowledged(l, 1)
		f.cut = false

		c.tickLosing(100, func(m *transport.Message) bool { return m.To == uint64(f.id) && len(m.Raft.GetEntries()) > 0 })
		if !f.core.links.fellBehind() || other.core.links.fellBehind() || l.core.links.fellBehind() {
			t.Fatalf("with a set: %v; expected that only the replica without the entry has fallen behind", set != nil)
		}

		c.tick(200)
		if f.core.links.fellBehind() {
			t.Errorf("with a set: %v; it still counts as behind after it has got the entry", set != nil)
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
	c.setLinks(old.id, transport.LinkStalled, 2, 3)
	for !c.replicas[2].core.at.ready() && !c.replicas[3].core.at.ready() {
		c.tickLosing(1, bothWays)
	}

	outcome := c.put(c.leading(), AcksAll, put(2))
	c.tickLosing(old.core.o.InSync.LagTicks/4, bothWays)
	outcome.wantErr(t, nil)
	c.wantRecord(2, 3)
}
