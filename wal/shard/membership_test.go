package shard

import (
	"math/rand/v2"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// approach repeats Approach at the leader until the change is done.
func (c *testCluster) approach(target ...ReplicaID) *testReplica {
	c.t.Helper()
	var last ChangeProgress
	for range 200 {
		for _, id := range c.order {
			r := c.replicas[id]
			if r.cut || !r.core.Leadership().Ready {
				continue
			}
			if last = r.core.Approach(target); last.Step == StepDone {
				return r
			}
		}
		c.settle()
		c.tick(1)
	}
	c.t.Fatalf("no end: %+v", last)
	return nil
}

func (c *testCluster) wantVoters(r *testReplica, want ...uint64) {
	c.t.Helper()
	cs := r.core.ConfState()
	if got := slices.Sorted(slices.Values(cs.GetVoters())); !slices.Equal(got, want) || len(cs.GetLearners())+len(cs.GetVotersOutgoing()) > 0 {
		c.t.Fatalf("replica set: expected voters %v, found %v", want, cs)
	}
}

func TestReplaceLostReplica(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.SnapshotMinBytes = 1; o.SnapshotFreesFactor = 1; o.CacheBytes = 1 })
	l := c.leader()
	for i := range 20 {
		c.put(l, AcksAll, put(i))
		c.settle()
	}
	var lost ReplicaID
	var target []ReplicaID
	for _, id := range c.order {
		if id != l.core.o.ID && lost == 0 {
			lost = id
			c.replicas[id].cut = true
			continue
		}
		target = append(target, id)
	}
	c.start(c.add(9))
	target = append(target, 9)
	l = c.approach(target...)
	var voters []uint64
	for _, id := range target {
		voters = append(voters, uint64(id))
	}
	slices.Sort(voters)
	c.wantVoters(l, voters...)
	// The new replica counts: with another one lost, records are acknowledged.
	for _, id := range target {
		if id != 9 && id != l.core.o.ID {
			c.replicas[id].cut = true
		}
	}
	l = c.leader()
	after := c.put(l, AcksAll, put(100))
	c.settle()
	after.wantErr(t, nil)
	if got := c.replicas[9].core.Applied(); got < 20 {
		t.Fatalf("the new replica has applied up to %d", got)
	}
}

// Nobody tells a replica that was removed of later leaders.
func TestARemovedReplicaStopsVouchingForItsLeader(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	leader, stays, goes := c.trio()
	c.approach(leader.id, stays.id)
	leader.core.TransferLeader(stays.id)
	c.tick(staleTicks + 1)

	if known := goes.core.Leadership(); known.Leader != leader.id || !known.Stale {
		t.Errorf("expected the former leader, as stale, found %+v", known)
	}
	if known := leader.core.Leadership(); known.Leader != stays.id || known.Stale {
		t.Errorf("expected the follower to be sure of %d, found %+v", stays.id, known)
	}
}

// The leader itself may be the one to go, and learners of an earlier plan go
// first.
func TestReplaceLeaderAndForeignLearner(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.SnapshotMinBytes = 1 })
	l := c.leader()
	c.start(c.add(8))
	c.start(c.add(9))
	var target []ReplicaID
	for _, id := range c.order {
		if id != l.core.o.ID && id < 8 {
			target = append(target, id)
		}
	}
	if p := l.core.Approach(append([]ReplicaID{l.core.o.ID, 8}, target...)); p.Step != StepProposed {
		t.Fatalf("step %q", p.Step)
	}
	c.settle()
	l2 := c.approach(append(target, 9)...)
	c.wantVoters(l2, uint64(target[0]), uint64(target[1]), 9)
	if l2 == l {
		t.Fatal("the leader is still the one that was to go")
	}
}

func TestLeaderThatLeavesHandsOverToTheFirst(t *testing.T) {
	for first := range 2 {
		c := newTestCluster(t, 3, func(o *Options) { o.SnapshotMinBytes = 1 })
		leader := c.leader().id
		others := slices.DeleteFunc(slices.Clone(c.order), func(id ReplicaID) bool { return id == leader })
		c.start(c.add(9))
		if next := c.approach(others[first], others[1-first], 9); next.id != others[first] {
			t.Errorf("expected replica %d to lead, found %d", others[first], next.id)
		}
	}
}

func TestLeaderThatLeavesPassesOverAFullVolume(t *testing.T) {
	for first := range 2 {
		c := newTestCluster(t, 3, func(o *Options) { o.SnapshotMinBytes = 1 })
		leader := c.leader().id
		others := slices.DeleteFunc(slices.Clone(c.order), func(id ReplicaID) bool { return id == leader })
		c.replicas[others[first]].core.SetLoad(Load{VolumeFull: true})
		c.tick(10)
		c.start(c.add(9))
		if next := c.approach(others[first], others[1-first], 9); next.id == others[first] {
			t.Errorf("replica %d leads on a full volume", next.id)
		}
	}
}

// A learner that does not have what is committed stays a learner.
func TestLearnerIsPromotedOnlyWhenCaughtUp(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.SnapshotMinBytes = 1 })
	l := c.leader()
	target := []ReplicaID{l.core.o.ID, 9}
	for _, id := range c.order {
		if id != l.core.o.ID && len(target) < 3 {
			target = append(target, id)
		}
	}
	c.add(9).cut = true
	c.start(c.replicas[9])
	for range 50 {
		l.core.Approach(target)
		c.settle()
		c.tick(1)
	}
	cs := l.core.ConfState()
	if !slices.Equal(cs.GetLearners(), []uint64{9}) || len(cs.GetVoters()) != 3 {
		t.Fatalf("replica set %v", cs)
	}
	if !accepts(l.core) {
		t.Fatal("intake waits for a learner that is away")
	}
	c.replicas[9].cut = false
	c.approach(target...)
}

// A learner that is always one entry behind would never be promoted while
// clients keep writing: intake pauses for it, for a moment.
func TestIntakePausesForALearnerThatFollows(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.SnapshotMinBytes = 1 })
	l := c.leader()
	c.start(c.add(9))
	r := c.replicas[9]
	target := []ReplicaID{l.id, 9}
	for _, id := range c.order {
		if id != l.id && id != 9 && len(target) < 3 {
			target = append(target, id)
		}
	}
	paused, key := 0, 1000
	for round := range 400 {
		p := l.core.Approach(target)
		if p.Step == StepDone {
			if paused == 0 || paused > l.core.o.ElectionTicks {
				t.Fatalf("promoted after %d rounds, of which %d without intake", round, paused)
			}
			return
		}
		// What the learner got in one round is durable only when the others have
		// committed the next round's entry.
		if r.slow = accepts(l.core); r.slow {
			earlier := len(r.log.queue)
			key++
			c.put(l, AcksAll, put(key))
			c.settle()
			for range earlier {
				a := r.log.queue[0]
				r.log.queue = r.log.queue[1:]
				r.core.AppendDone(a.ID, r.log.write(a.Append))
			}
		} else {
			paused++
		}
		c.settle()
		for _, id := range c.order {
			c.replicas[id].core.Tick()
		}
		c.settle()
	}
	t.Fatalf("not promoted: %+v, %d rounds without intake", l.core.Approach(target), paused)
}

// From any configuration the steps lead to the one asked for, and none has fewer voters
// than the one before, but where more are there than asked for.
func TestStepsTowardsAConfiguration(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	pick := func(n int) (ids []ReplicaID) {
		for _, i := range rng.Perm(6)[:n] {
			ids = append(ids, ReplicaID(i+1))
		}
		return ids
	}
	for range 2000 {
		self := ReplicaID(0)
		m := membership{conf: &raftpb.ConfState{}}
		for i, id := range pick(1 + rng.IntN(5)) {
			if i < 3 {
				m.conf.Voters = append(m.conf.Voters, uint64(id))
				self = id
			} else {
				m.conf.Learners = append(m.conf.Learners, uint64(id))
			}
		}
		target, start := pick(3), m.conf.String()
		steps := 0
		for mv := m.next(target, self); mv.step != StepDone; mv = m.next(target, self) {
			if steps++; steps > 20 {
				t.Fatalf("from %s to %v: no end, %+v", start, target, mv)
			}
			was := len(m.conf.Voters)
			switch mv.step {
			case StepProposed:
				configure(m.conf, mv.propose)
			case StepCatchingUp:
				configure(m.conf, propose(raftpb.ConfChangeAddNode, uint64(mv.learner)).propose)
				configure(m.conf, propose(raftpb.ConfChangeRemoveNode, uint64(mv.leaving)).propose)
			case StepHandingOver:
				self = target[rng.IntN(len(target))]
			}
			if n := len(m.conf.Voters); n < min(was, len(target)) {
				t.Fatalf("from %s to %v: %d voters, then %d", start, target, was, n)
			}
		}
		slices.Sort(target)
		slices.Sort(m.conf.Voters)
		if len(m.conf.Learners) > 0 || !slices.EqualFunc(target, m.conf.Voters, func(a ReplicaID, b uint64) bool { return uint64(a) == b }) {
			t.Fatalf("from %s: expected voters %v, found %v", start, target, m.conf)
		}
	}
}

// configure applies a change as Raft does.
func configure(cs *raftpb.ConfState, changes []*raftpb.ConfChangeSingle) {
	for _, c := range changes {
		is := func(id uint64) bool { return id == c.GetNodeId() }
		cs.Voters, cs.Learners = slices.DeleteFunc(cs.Voters, is), slices.DeleteFunc(cs.Learners, is)
		switch c.GetType() {
		case raftpb.ConfChangeAddNode:
			cs.Voters = append(cs.Voters, c.GetNodeId())
		case raftpb.ConfChangeAddLearnerNode:
			cs.Learners = append(cs.Learners, c.GetNodeId())
		}
	}
}

// A replica is moved away, deletes its log, and is added again. A snapshot of its former time would
// give it back its vote without what it has acknowledged since: one that has slept through all
// of this would be elected, and lead a shard that lacks those records.
func TestReturnedReplicaElectsNoSleeper(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	l := c.leader()
	sleeper, back := c.replicas[l.id%3+1], c.replicas[(l.id+1)%3+1]
	c.start(c.add(4))
	l.core.Approach([]ReplicaID{l.id, sleeper.id, 4})
	c.tick(10) // the leader makes a snapshot for the learner
	sleeper.cut = true
	acked := c.put(l, AcksAll, put(1))
	c.approach(l.id, sleeper.id, 4)
	acked.wantErr(t, nil)

	back.log = newMemLog()
	c.start(back)
	l.core.Approach([]ReplicaID{l.id, back.id, 4})
	for step := 0; back.core.Applied() == 0; step++ { // until it has a snapshot, and no further
		if step == 1000 {
			t.Fatal("no snapshot has come")
		}
		messages := c.messages
		if c.messages = nil; step%10 == 0 {
			l.core.Tick()
		}
		for _, m := range messages {
			c.deliver(m)
		}
		for _, id := range c.order {
			c.flush(c.replicas[id])
		}
	}
	l.cut, c.replicas[4].cut, sleeper.cut = true, true, false
	c.tick(100)
	for _, r := range []*testReplica{sleeper, back} {
		if r.core.Leadership().Ready {
			t.Errorf("replica %d leads without a record that was acknowledged", r.id)
		}
	}
}
