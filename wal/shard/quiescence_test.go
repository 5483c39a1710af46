package shard

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

// quiescent is all that is sent while every shard is so.
var quiescent = heartbeats{ofBrokers: 4 * heartbeatsOfPair}

const electionTimeout = 12 * DefaultTick

// expectSameLeaders fails after any election but the first.
func (p *pulsed) expectSameLeaders() {
	p.t.Helper()
	for i, c := range p.shards {
		want := Leadership{Leader: 1, Term: 2}
		for id, r := range c.runners {
			if want.Ready = id == 1; r.Leadership() != want {
				p.t.Errorf("shard %d, replica %d: expected %+v, found %+v", i, id, want, r.Leadership())
			}
		}
	}
}

// until returns how long it takes before done holds.
func (p *pulsed) until(done func() bool) time.Duration {
	p.t.Helper()
	began := time.Now()
	for !done() {
		if <-time.After(time.Millisecond); time.Since(began) > time.Minute {
			p.t.Fatal("nothing has happened within a minute")
		}
	}
	return time.Since(began)
}

func (p *pulsed) write(r *Runner) {
	p.t.Helper()
	if _, err := DoOne(p.t.Context(), r, ClassClient, 32, put(1)); err != nil {
		p.t.Fatal(err)
	}
}

func cutOff(id uint64) func(*transport.Message) bool {
	return func(m *transport.Message) bool { return m.From == id || m.To == id }
}

func TestIdleShardsFallSilent(t *testing.T) {
	for _, shards := range []int{1, 8} {
		withPulse(t, shards, func(p *pulsed) {
			p.expect(quiescent)

			// Neither a write nor a read waits for a tick.
			began := time.Now()
			p.write(p.leaders[0])
			if err := Confirm(p.t.Context(), p.leaders[shards-1].ReadIndex); err != nil || time.Since(began) > 0 {
				t.Errorf("expected responses at once, found %v after %v", err, time.Since(began))
			}

			<-time.After(time.Minute)
			p.expect(quiescent)
			p.expectSameLeaders()
		})
	}
}

func TestShardsBeyondOnePacketKeepTheirHeartbeats(t *testing.T) {
	withPulse(t, marksMax+2, func(p *pulsed) {
		p.expect(heartbeats{gathered: 2 * heartbeatsOfShard, flushes: 10, ofBrokers: 4 * heartbeatsOfPair})
		p.expectSameLeaders()
	})
}

// The time-out is random. The first sign of a silent leader is not, so it shows how much time a follower has counted.
func TestFollowersNoticeALostLeaderInTime(t *testing.T) {
	losses := map[string]func(p *pulsed){
		"its broker is cut off": func(p *pulsed) { p.lose(cutOff(1)) },
		"it is cut off right after a write": func(p *pulsed) {
			p.write(p.leaders[0])
			p.lose(cutOff(1))
		},
		"it is not heard":     func(p *pulsed) { p.lose(func(m *transport.Message) bool { return m.From == 1 }) },
		"its replica stops":   func(p *pulsed) { p.leaders[0].Stop() },
		"its replica fails":   func(p *pulsed) { p.leaders[0].Fail(errors.New("planted")) },
		"its goroutine hangs": func(p *pulsed) { p.leaders[0].post(func() { <-time.After(2 * time.Second) }) },
	}

	for name, loss := range losses {
		for range 20 {
			withPulse(t, 2, func(p *pulsed) {
				follower := p.shards[0].runners[2]
				loss(p)
				lost := time.Now()

				// With heartbeats, this is what ticks in pairs would give too.
				silentFor := func(ticks uint64) bool {
					silence, _ := ask(p.t.Context(), follower.queues, func() uint64 { return follower.core.at.tick - follower.core.at.ledAt })
					return silence >= ticks
				}
				if took := p.until(func() bool { return silentFor(10) }); took < 3*DefaultTick || took > 12*DefaultTick {
					t.Errorf("%s: expected the follower to count 500 ms of silence in about that time, found %v", name, took)
				}

				p.until(func() bool { return follower.Leadership().Leader != 1 })
				if took := time.Since(lost); took < electionTimeout/2 || took > 2*electionTimeout+2*DefaultTick {
					t.Errorf("%s: expected an election after %v to %v, found one after %v", name, electionTimeout, 2*electionTimeout, took)
				}
			})
		}
	}
}

func TestALeaderNoticesLostFollowersInTime(t *testing.T) {
	for range 20 {
		withPulse(t, 1, func(p *pulsed) {
			p.lose(cutOff(3))
			left := func() bool { return slices.Equal(p.leaders[0].InSync().Members, []ReplicaID{1, 2}) }
			if took := p.until(left); took < 12*DefaultTick || took > 22*DefaultTick {
				t.Errorf("expected a silent follower to leave the in-sync set after a second, found %v", took)
			}

			p.lose(nil)
			p.expect(quiescent)
			if members := p.leaders[0].InSync().Members; len(members) != 3 {
				t.Errorf("expected the follower to be back, found %v", members)
			}

			p.lose(cutOff(1))
			if took := p.until(func() bool { return !p.leaders[0].Leadership().Ready }); took > 2*electionTimeout+time.Millisecond {
				t.Errorf("expected a leader that is cut off to step down within %v, found %v", 2*electionTimeout, took)
			}
		})
	}
}

func TestWhatTicksLookForEndsAQuiescence(t *testing.T) {
	inSync := func(p *pulsed) bool { return len(p.leaders[0].InSync().Members) == 3 }

	for name, x := range map[string]struct {
		change func(*pulsed)
		seen   func(*pulsed) bool
	}{
		"a broker signs off":          {func(p *pulsed) { p.absent = 3 }, func(p *pulsed) bool { return !inSync(p) }},
		"a follower's volume is full": {func(p *pulsed) { p.load[3].VolumeFull = true }, func(p *pulsed) bool { return !inSync(p) }},
		"a follower's log is full":    {func(p *pulsed) { p.load[3].LogUsed = fullAt }, func(p *pulsed) bool { return p.leaders[0].admission.logFull.Load() }},
		"the leader's volume is full": {func(p *pulsed) { p.load[1].VolumeFull = true }, func(p *pulsed) bool { return !p.leaders[0].Leadership().Ready }},
	} {
		withPulse(t, 1, func(p *pulsed) {
			p.change(func() { x.change(p) })
			if took := p.until(func() bool { return x.seen(p) }); took > electionTimeout {
				t.Errorf("%s: expected the leader to see that within %v, found %v", name, electionTimeout, took)
			}
		})
	}
}

// Whichever of the brokers' heartbeats are lost or unreadable, the shards' own take over before anybody stands for election.
func TestLostHeartbeatsOfBrokersCauseNoElection(t *testing.T) {
	for seed := range uint64(30) {
		withPulse(t, 2, func(p *pulsed) {
			rng := rand.New(rand.NewPCG(seed, 0))
			share := rng.Float64()
			deaf := 1 + rng.Uint64N(6)

			p.lose(func(m *transport.Message) bool {
				if m.Raft.GetType() == raftpb.MsgPreVote {
					t.Errorf("seed %d: replica %d stands for election", seed, m.From)
				}
				if m.Shard == BrokerShard && rng.IntN(10) == 0 {
					m.Raft.Context = m.Raft.GetContext()[:rng.IntN(len(m.Raft.GetContext()))]
				}
				return m.Shard == BrokerShard && (m.To == deaf || rng.Float64() < share)
			})

			for i := range 30 {
				<-time.After(time.Duration(i) * 70 * time.Millisecond)
				p.write(p.leaders[0])
			}

			p.lose(nil)
			p.expect(quiescent)
			p.expectSameLeaders()
		})
	}
}

func TestABrokersHeartbeatKeepsItsLayout(t *testing.T) {
	mark := idleMark{shard: 0x0102, term: 0x0304, index: 0x0506}.encode()
	want := []byte{1, 2, 1, 0, 0, 4, 3, 0, 0, 0, 0, 0, 0, 6, 5, 0, 0, 0, 0, 0, 0}

	if m := beatMessage(1, 2, mark[:]); m.Shard != 0 || !slices.Equal(m.Raft.GetContext(), want) {
		t.Errorf("expected shard 0 and %x, found %d and %x", want, m.Shard, m.Raft.GetContext())
	}
}

func TestAReplicaThatNeedsTicksIsNotIdle(t *testing.T) {
	const leader, follower = 1, 2
	load := func(l Load) func(*testCluster, *Core) { return func(_ *testCluster, r *Core) { r.SetLoad(l) } }

	for name, x := range map[string]struct {
		of     ReplicaID
		quorum bool // No in-sync set is kept.
		change func(*testCluster, *Core)
	}{
		"Raft is suspended":            {of: follower, change: func(_ *testCluster, r *Core) { r.at.suspended = true }},
		"an entry is not applied":      {of: follower, change: func(_ *testCluster, r *Core) { r.at.applied-- }},
		"the high watermark is late":   {of: follower, change: func(_ *testCluster, r *Core) { r.at.hw-- }},
		"it has no state":              {of: follower, change: func(_ *testCluster, r *Core) { r.at.stateless = true }},
		"it was called out of sync":    {of: follower, change: func(_ *testCluster, r *Core) { r.links.outOfSync = true }},
		"it has not caught up":         {of: follower, change: func(_ *testCluster, r *Core) { r.links.caughtUp = false }},
		"its links have stalled":       {of: follower, change: func(c *testCluster, _ *Core) { c.setLinks(follower, transport.LinkStalled, 1, 3) }},
		"it has just declined":         {of: follower, change: func(_ *testCluster, r *Core) { r.links.declining = true }},
		"a follower has to catch up":   {of: leader, quorum: true, change: func(_ *testCluster, r *Core) { r.pace.keeping = nil }},
		"it has just begun to lead":    {of: leader, quorum: true, change: func(_ *testCluster, r *Core) { r.pace.began = r.at.tick }},
		"it refuses entries":           {of: follower, change: func(_ *testCluster, r *Core) { r.appends.refuseUntil = r.at.tick + 1 }},
		"a snapshot is put off":        {of: follower, change: func(_ *testCluster, r *Core) { r.snapshots.timing.again(r.at.tick + 1) }},
		"its log is under pressure":    {of: follower, change: load(Load{LogUsed: pressureAt})},
		"its volume is full":           {of: follower, change: load(Load{VolumeFull: true})},
		"its log is damaged":           {of: follower, change: load(Load{Damaged: 1})},
		"its ticks are late":           {of: follower, change: load(Load{LateTicks: 1})},
		"a follower's log was full":    {of: leader, change: func(_ *testCluster, r *Core) { r.room.told(follower, fullAt) }},
		"a follower's volume was full": {of: leader, quorum: true, change: func(_ *testCluster, r *Core) { r.room.told(follower, volumeFullBit) }},
		"a follower is probed":         {of: leader, change: func(_ *testCluster, r *Core) { r.Unreachable(follower) }},
		"a read is not confirmed":      {of: leader, change: func(_ *testCluster, r *Core) { r.ReadIndex(func(error) {}) }},
		"it transfers the leadership":  {of: leader, change: func(_ *testCluster, r *Core) { r.TransferLeader(follower) }},
		"the record is outdated":       {of: leader, change: func(_ *testCluster, r *Core) { r.o.InSync.Binding = func() bool { return false } }},
		"a lease is not complete":      {of: leader, change: func(_ *testCluster, r *Core) { r.inSync.leases.complete = []ReplicaID{1, 2} }},
		"two configurations hold":      {of: leader, change: func(_ *testCluster, r *Core) { r.members.conf.VotersOutgoing = []uint64{1, 2} }},
		"the record is not confirmed": {of: leader, change: func(c *testCluster, r *Core) {
			c.storeErr = errors.New("away")
			r.inSync.again()
			c.tick(1)
		}},
		"the commit index is not written": {of: leader, change: func(c *testCluster, _ *Core) {
			c.put(c.replicas[leader], AcksAll, put(1))
			c.settle()
		}},
		"a follower lacks an entry": {of: leader, quorum: true, change: func(c *testCluster, _ *Core) {
			c.replicas[3].cut = true
			c.put(c.replicas[leader], AcksAll, put(1))
			c.tick(3)
		}},
		"there is a learner": {of: leader, change: func(c *testCluster, r *Core) {
			c.start(c.add(4))
			r.ProposeConfChange(propose(raftpb.ConfChangeAddLearnerNode, 4).propose, c.must)
			c.tick(10)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t, 3, func(o *Options) {
				if o.Home = leader; !x.quorum {
					o.InSync = &InSyncOptions{}
				}
			})
			c.tick(10)

			r := c.replicas[x.of].core
			want := idleMark{shard: testShard, term: 2, index: 2}
			if mark, isIdle := r.quiescence.idle(); !isIdle || mark != want {
				t.Fatalf("expected it to be idle at %+v before, found %v at %+v", want, isIdle, mark)
			}

			x.change(c, r)
			if _, isIdle := r.quiescence.idle(); isIdle {
				t.Error("it is still idle")
			}
		})
	}
}

func TestWhichHeartbeatsOfBrokersVouchForAShard(t *testing.T) {
	mark := idleMark{shard: testShard, term: 2, index: 3}
	own, other := mark.encode(), idleMark{shard: testShard, term: 2, index: 4}.encode()
	hear := func(p *Pulse, from uint64, context []byte) {
		p.Receive(&transport.Inbound{From: from, Raft: &raftpb.Message{Context: context}})
	}
	hearMarks := func(p *Pulse, from uint64, marks []byte) { hear(p, from, append([]byte{beatVersion}, marks...)) }

	for name, x := range map[string]struct {
		then    func(*Pulse)
		vouches bool
		// news is how many heartbeats are due at once when the marks for broker 2 become next.
		next []byte
		news int
	}{
		"both peers agree":       {vouches: true, next: own[:]},
		"another index is sent":  {next: other[:], news: 1},
		"nothing is sent":        {news: 1},
		"another index is heard": {then: func(p *Pulse) { hearMarks(p, 2, other[:]) }, next: own[:]},
		"nothing is heard":       {then: func(p *Pulse) { hearMarks(p, 2, nil) }, next: own[:]},
		"too much is heard":      {then: func(p *Pulse) { hearMarks(p, 2, slices.Repeat(own[:], marksMax+1)) }, next: own[:]},
		"the version is unknown": {then: func(p *Pulse) { hear(p, 2, own[:]) }, next: own[:]},
	} {
		synctest.Test(t, func(t *testing.T) {
			var p Pulse
			hearMarks(&p, 2, own[:])
			<-time.After(DefaultTick)
			hearMarks(&p, 3, own[:])
			p.beats.due(1, map[uint64][]byte{2: own[:], 3: own[:]}, time.Now())

			if x.then != nil {
				x.then(&p)
			}
			marks := map[uint64][]byte{3: own[:]}
			if x.next != nil {
				marks[2] = x.next
			}
			if news := len(p.beats.due(1, marks, time.Now())); news != x.news {
				t.Errorf("%s: expected %d heartbeats at once, found %d", name, x.news, news)
			}

			peers := []uint64{2, 3}
			if age, ok := p.beats.agree(mark, peers, time.Now()); ok != x.vouches || ok && age != DefaultTick {
				t.Errorf("%s: expected %v and the age of the older heartbeat, found %v and %v", name, x.vouches, ok, age)
			}
			if _, ok := p.beats.agree(mark, peers, time.Now().Add(beatCounts-DefaultTick)); ok {
				t.Errorf("%s: a heartbeat still counts after %v", name, beatCounts)
			}
		})
	}
}

// A quiescent leader's clock stands still, so a follower's last report would count for as long as the quiescence lasts.
func TestALeaderHearsThatAFollowersLogHasRoomAgain(t *testing.T) {
	for range 10 {
		withPulse(t, 1, func(p *pulsed) {
			p.change(func() { p.load[3].LogUsed = fullAt })
			<-time.After(2 * time.Second)

			lost := 0
			p.lose(func(m *transport.Message) bool {
				if m.From != 3 || m.Raft.GetType() != raftpb.MsgHeartbeatResp {
					return false
				}
				lost++
				return lost <= 4
			})
			p.change(func() { p.load[3].LogUsed = 0 })

			p.expect(quiescent)
			p.write(p.leaders[0])
		})
	}
}

func TestAFullReplicaThatHasLeftStopsNoProducer(t *testing.T) {
	withPulse(t, 1, func(p *pulsed) {
		p.change(func() { p.load[3].LogUsed, p.absent = fullAt, 3 })
		<-time.After(3 * time.Second)

		p.until(func() bool {
			progress, _ := p.leaders[0].Approach(p.t.Context(), []ReplicaID{1, 2})
			return progress.Step == StepDone
		})

		<-time.After(3 * time.Second)
		p.write(p.leaders[0])
	})
}

// Metadata requests wait while a replica expects an election.
func TestAQuiescentFollowerExpectsNoElection(t *testing.T) {
	c, _ := inSyncCluster(t, InSyncOptions{})
	follower := c.replicas[2].core
	follower.at.tick += missedTicks + 1
	if !follower.Leadership().Electing {
		t.Fatal("expected a follower that has missed a heartbeat to expect an election")
	}

	if follower.quiescence.skipTick(0); follower.Leadership().Electing {
		t.Error("it still expects one")
	}
}

func TestTheNextTickCountsOnlySilenceThatLasts(t *testing.T) {
	for name, x := range map[string]struct {
		of   ReplicaID
		then func(*testCluster)
		// silent is the age of the peers' last heartbeat, and counted is what the next tick adds to its own.
		silent, counted int
	}{
		"nothing is heard":        {of: 2, silent: 2, counted: 2},
		"half a time-out at most": {of: 2, silent: 100, counted: 3},
		"the leader is heard":     {of: 2, silent: 2, then: func(c *testCluster) { c.put(c.replicas[1], AcksAll, put(1)) }},
		"the leader steps down":   {of: 1, silent: 2, then: func(c *testCluster) { c.replicas[1].core.changeRole(raft.StateFollower, 0) }},
	} {
		c, _ := inSyncCluster(t, InSyncOptions{})
		r := c.replicas[x.of].core
		r.quiescence.skipTick(x.silent)
		if x.then != nil {
			x.then(c)
			c.settle()
		}

		before := r.at.tick
		r.Tick()
		if counted := int(r.at.tick-before) - 1; counted != x.counted {
			t.Errorf("%s: expected %d more ticks, found %d", name, x.counted, counted)
		}
	}
}
