package shard

import (
	"errors"
	"maps"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal"
)

// copyOf copies a replica's disk, and returns what puts the copy back and starts from it.
func (c *testCluster) copyOf(r *testReplica) (rollBack func(committed ...Position)) {
	log, files := *r.log, r.fs.Crash(1)
	log.entries = maps.Clone(log.entries)
	return func(committed ...Position) {
		r.log, r.fs = &log, files
		c.start(r)
		r.core.RequireAtStart(committed...)
	}
}

// trio elects a leader, and names the others.
func (c *testCluster) trio() (l, f, g *testReplica) {
	l = c.leader()
	c.tick(2)
	return l, c.replicas[l.id%3+1], c.replicas[(l.id+1)%3+1]
}

func (c *testCluster) acknowledged(l *testReplica, value int) {
	c.t.Helper()
	o := c.put(l, AcksAll, put(value))
	c.tick(3)
	o.wantErr(c.t, nil)
}

func (c *testCluster) wantNoLeader(among ...*testReplica) {
	c.t.Helper()
	for range 100 {
		c.tick(1)
		for _, r := range among {
			if r.core.at.leads() {
				c.t.Fatalf("replica %d leads in term %d", r.id, r.core.at.term)
			}
		}
	}
}

func TestRolledBackFollowerCatchesUp(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	l, f, g := c.trio()
	g.cut = true
	rollBack := c.copyOf(f)
	c.acknowledged(l, 1)
	rollBack() // with no witness but the leader's heartbeat
	c.tick(1)
	l.cut, g.cut = true, false
	c.wantNoLeader(f, g)
	l.cut = false
	c.leader()
	c.tick(3)
	c.wantLogs(1)
}

// The copy is long enough for the leader's commit index, but its last entries were replaced.
func TestRolledBackTailIsNotCommitted(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	former, _, _ := c.trio()
	former.cut = true
	for range 3 {
		c.put(former, AcksAll, put(9))
	}
	c.settle()
	rollBack := c.copyOf(former)
	l := c.leader()
	former.cut = false
	c.acknowledged(l, 1)
	rollBack()
	c.tick(3)
	c.leader()
	c.tick(3)
	c.wantLogs(1)
}

func TestLoneVoterThatIsBehindDoesNotLead(t *testing.T) {
	c := newTestCluster(t, 1, nil)
	l := c.leader()
	rollBack := c.copyOf(l)
	c.acknowledged(l, 1)
	at := l.core.Committed()
	rollBack(at)
	c.wantNoLeader(l)
	if err := l.core.guard.err(); !errors.Is(err, ErrBehind) {
		t.Errorf("expected ErrBehind, found %v", err)
	}
	at.Term += FirstTerm(1)
	rollBack(at) // of another incarnation
	c.leader()
}

// A vote that was forgotten is not given again, though nothing was committed in its term.
func TestNoSecondVoteAfterARollback(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	l, f, g := c.trio()
	g.cut = true
	rollBack := c.copyOf(f)
	l.core.TransferLeader(f.id)
	c.settle()
	used := f.core.at.term
	l.cut, g.cut = true, false
	rollBack(Position{Election: used})
	if term := c.leader().core.at.term; term <= used {
		t.Errorf("expected a term above %d, found %d", used, term)
	}
}

// With no witness at the start, two go on from an older log, in a term that was used before.
func TestDivergedHistoriesAreNotMixed(t *testing.T) {
	for _, foundBy := range []string{"the one that remembers", "a late witness"} {
		t.Run(foundBy, func(t *testing.T) {
			c := newTestCluster(t, 3, nil)
			l, f, g := c.trio()
			rollBacks := []func(...Position){c.copyOf(l), c.copyOf(g)}
			l.core.TransferLeader(f.id)
			c.tick(2)
			c.acknowledged(f, 1)
			lost := f.core.Committed()
			f.cut = true
			for _, rollBack := range rollBacks {
				rollBack()
			}
			c.must(l.core.rn.library().Campaign()) // no split vote takes it to another term
			l.core.advance()
			c.settle()
			next := c.leader()
			c.acknowledged(next, 2)
			if at := next.core.Committed(); at.Index != lost.Index || at.Term != lost.Term {
				t.Fatalf("expected index and term of %+v again, found %+v", lost, at)
			}
			stops := next
			if foundBy == "a late witness" {
				next.core.Require(lost)
			} else {
				c.tick(20)
				f.cut, stops = false, f
				c.tick(20)
			}
			if err := stops.core.Failed(); !errors.Is(err, ErrDiverged) {
				t.Errorf("expected ErrDiverged, found %v", err)
			}
		})
	}
}

func TestLeaderThatLearnsItIsBehindStepsDown(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	l, f, g := c.trio()
	ahead := Position{Index: l.core.at.end + 5, Term: l.core.at.term}
	for _, r := range c.replicas {
		r.core.Require(ahead)
	}
	c.wantNoLeader(l, f, g)
}

func TestNoLeaderWhileInDoubt(t *testing.T) {
	for name, doubt := range map[string]func(end Position) Doubt{
		"abstaining":   func(Position) Doubt { return Doubt{Abstain: true} },
		"a longer log": func(end Position) Doubt { return Doubt{End: Position{Index: end.Index + 1, Term: end.Term}} },
		"a later term": func(end Position) Doubt { return Doubt{End: Position{Index: 1, Term: end.Term + 1}} },
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t, 3, nil)
			l, f, g := c.trio()
			l.cut = true
			end := f.core.SetDoubt(Doubt{})
			f.core.SetDoubt(doubt(end))
			c.wantNoLeader(f, g)
			f.core.SetDoubt(Doubt{End: end})
			c.leader()
		})
	}
}

// The log has the entries 2 and 3 of term 2, and knows the first to be committed.
func TestRemainsAreCheckedAgainstWhatWasAcknowledged(t *testing.T) {
	var r Remains
	r.Hard, r.Snapshot = wal.HardState{Term: 2, Commit: 2}, wal.SnapshotPointer{Index: 1, Term: 1, Trimmed: 1, TrimmedTerm: 1}
	r.Entries = []wal.EntryMeta{{Index: 2, Term: 2}, {Index: 3, Term: 2}}
	own := checksumOf(nil)
	for name, x := range map[string]struct {
		at   Position
		want error
	}{
		"the same entry":          {Position{Index: 3, Term: 2, Checksum: own, Acknowledged: 3}, nil},
		"one more":                {Position{Index: 4, Term: 2, Checksum: own, Acknowledged: 4}, ErrBehind},
		"another last entry":      {Position{Index: 3, Term: 3, Checksum: own, Acknowledged: 3}, ErrBehind},
		"another committed entry": {Position{Index: 2, Term: 2, Checksum: own + 2, Acknowledged: 2}, ErrDiverged},
	} {
		if err := r.Check([]Position{x.at}); !errors.Is(err, x.want) {
			t.Errorf("%s: expected %v, found %v", name, x.want, err)
		}
	}
}

// The copy's configuration lacks the leader: because that has joined since, or because the replica itself has.
func TestARolledBackReplicaFollowsALeaderThatItDoesNotKnow(t *testing.T) {
	const joiner = 9
	for _, leaderJoins := range []bool{true, false} {
		c := newTestCluster(t, 3, nil)
		leader, copied, leaving := c.trio()
		staying := copied.id
		c.start(c.add(joiner))
		if !leaderJoins {
			copied = c.replicas[joiner]
		}
		rollBack := c.copyOf(copied)

		c.approach(leader.id, staying, joiner)
		leaving.cut = true
		if leaderJoins {
			leader.core.TransferLeader(joiner)
			c.tick(3)
			leader = c.replicas[joiner]
		}
		c.acknowledged(leader, 1)

		rollBack(leader.core.Committed())
		c.tick(200)
		if len(copied.sm.log) != 1 {
			t.Errorf("the leader has joined: %v; the replica has applied up to %d of %d", leaderJoins, copied.core.at.applied, leader.core.at.applied)
		}
	}
}

// Two have elected a leader without the third, and have forgotten it. All that is known of that term is a lower
// bound, so the third cannot tell that it had no records. It is for `shard recover` to prove that, by the in-sync record.
func TestAForgottenTermElectsNobody(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	l, f, g := c.trio()
	c.acknowledged(l, 1)
	rollBacks := []func(...Position){c.copyOf(l), c.copyOf(f)}

	g.cut = true
	l.core.TransferLeader(f.id)
	c.tick(3)
	forgotten := f.core.Committed()
	if forgotten.Term <= g.core.at.term {
		t.Fatalf("expected an entry of a later term than %d, found %+v", g.core.at.term, forgotten)
	}

	for _, rollBack := range rollBacks {
		rollBack(forgotten)
	}
	g.cut = false
	g.core.Require(forgotten)
	c.wantNoLeader(l, f, g)
}

// An idle shard's log is trimmed to its end. Two histories may have used the same term and index there.
func TestATrimmedLogTellsAnotherHistory(t *testing.T) {
	history := func(checksum byte) *storage {
		s := &storage{}
		entry := &raftpb.Entry{Index: new(uint64(1)), Term: new(uint64(2)), Data: []byte{0, 0, 0, checksum}}
		if err := s.append([]*raftpb.Entry{entry}, []uint32{0}); err != nil {
			t.Fatal(err)
		}
		return s
	}

	original := history(1)
	original.trim(1)
	told := original.position(1)

	for checksum, diverged := range map[byte]bool{1: false, 2: true} {
		s := history(checksum)
		for range 2 {
			if found := s.contradicts(told, 1); found != diverged {
				t.Errorf("checksum %d, trimmed to %d: expected %v, found %v", checksum, s.trimmed, diverged, found)
			}
			s.trim(1)
		}
	}
}
