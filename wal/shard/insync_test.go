package shard

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// inSyncCluster has replica 1 lead a set of three.
func inSyncCluster(t *testing.T, o InSyncOptions) (*testCluster, *testReplica) {
	c := newTestCluster(t, 3, func(own *Options) { own.InSync, own.Home = &o, 1 })
	l := c.leader()
	c.wantRecord(1, 2, 3)
	return c, l
}

func (c *testCluster) wantRecord(members ...ReplicaID) {
	c.t.Helper()
	if n := len(c.records); n == 0 || !slices.Equal(c.records[n-1].Members, members) {
		c.t.Fatalf("expected a record of %v, found %v", members, c.records)
	}
}

func TestInSyncSetShrinksAndGrows(t *testing.T) {
	for name, x := range map[string]struct {
		ticks int
		fault func(r *testReplica, on bool)
	}{
		"silent": {20, func(r *testReplica, on bool) { r.cut = on }},
		"slow":   {60, func(r *testReplica, on bool) { r.slow = on }},
	} {
		t.Run(name, func(t *testing.T) {
			c, l := inSyncCluster(t, InSyncOptions{})
			c.tick(100)
			x.fault(c.replicas[3], true)
			all, one := c.put(l, AcksAll, put(1)), c.put(l, AcksLeader, put(2))
			c.tick(x.ticks - 1)
			one.wantErr(t, nil)
			all.wantOpen(t)
			c.tick(5)
			all.wantErr(t, nil)
			c.wantRecord(1, 2)
			x.fault(c.replicas[3], false)
			c.tick(5)
			c.wantRecord(1, 2, 3)
			if len(c.records) != 3 {
				t.Errorf("expected a record for the term and for each change, found %v", c.records)
			}
		})
	}
}

// Without the store acks=all goes on while all replicas do. With one lost as well and no leases it
// waits, and goes on when either is back.
func TestInSyncSetWithoutTheStore(t *testing.T) {
	for name, mend := range map[string]func(*testCluster){
		"the store":   func(c *testCluster) { c.storeErr = nil },
		"the replica": func(c *testCluster) { c.replicas[3].cut = false },
	} {
		t.Run(name, func(t *testing.T) {
			c, l := inSyncCluster(t, InSyncOptions{})
			c.storeErr = errors.New("away")
			l.core.TransferLeader(2)
			l = c.leader()
			first := c.put(l, AcksAll, put(1))
			c.settle()
			first.wantErr(t, nil)
			c.replicas[3].cut = true
			second := c.put(l, AcksAll, put(2))
			c.tick(100)
			second.wantOpen(t)
			stalled := l.core.Status().InSync.Stalled
			mend(c)
			c.tick(10)
			second.wantErr(t, nil)
			if now := l.core.Status().InSync; !stalled || now.Stalled {
				t.Errorf("stalled before: %v; now: %+v", stalled, now)
			}
		})
	}
}

// With leases a majority goes on without the store, but not before the lost replica's lease has
// run out, and a new leader waits again.
func TestInSyncSetShrinksUnrecorded(t *testing.T) {
	c, l := inSyncCluster(t, InSyncOptions{Leased: func() bool { return true }})
	c.tick(5)
	if set := l.core.Status().InSync; len(set.Complete) != 3 {
		t.Fatalf("expected three complete replicas, found %+v", set)
	}
	c.storeErr, c.replicas[3].cut = errors.New("away"), true
	for _, next := range []ReplicaID{2, 0} {
		w := c.put(l, AcksAll, put(int(next)))
		for i := 0; i < 30 && slices.Contains(l.core.Status().InSync.Wanted, 3); i++ {
			c.tick(1)
		}
		c.tick(88)
		w.wantOpen(t)
		c.tick(5)
		w.wantErr(t, nil)
		if set := l.core.Status().InSync; set.Stalled || set.Recorded || !slices.Equal(set.Members, []ReplicaID{1, 2}) || !slices.Equal(set.Unrecorded, []ReplicaID{3}) {
			t.Fatalf("the set is %+v", set)
		}
		if next != 0 {
			l.core.TransferLeader(next)
			l = c.leader()
		}
	}
	c.storeErr = nil
	c.tick(10)
	c.wantRecord(1, 2)
	if set := l.core.Status().InSync; !set.Recorded || len(set.Unrecorded) > 0 {
		t.Errorf("with the store back the set is %+v", set)
	}
}

// Neither a repeat nor a read tells of an entry that is applied and that a member lacks; nor
// does a late answer to the record of an earlier term let it pass.
func TestAppliedIsNotAcknowledged(t *testing.T) {
	c, l := inSyncCluster(t, InSyncOptions{})
	c.replicas[3].cut = true
	first := c.put(l, AcksAll, put(1))
	c.settle()
	repeat, read := c.put(l, AcksAll, put(1)), false
	l.core.ReadIndex(func(err error) { read = err == nil })
	c.storeErr = errors.New("away")
	c.tick(30)
	l.core.Recorded(&InSyncRecord{Term: l.core.Leadership().Term - 1, Number: 1, Members: []ReplicaID{1, 2}}, nil)
	first.wantOpen(t)
	repeat.wantOpen(t)
	early := read
	c.storeErr = nil
	c.tick(10)
	repeat.wantErr(t, nil)
	if early || !read {
		t.Errorf("the read was answered before the record: %v; after it: %v", early, read)
	}
}

// The store gets no snapshot that a proven survivor might be behind.
func TestUnacknowledgedSnapshotIsOnlyLent(t *testing.T) {
	c := newRunnerCluster(t, func(c *Config) {
		c.Core.InSync, c.Record = &InSyncOptions{}, func(context.Context, InSyncRecord) error { return errors.New("away") }
		if c.Core.ID == 3 {
			c.Send = releaseMessage
		}
	})
	defer c.stop()
	l := c.ready()
	lent, err := l.Snapshots.PinCommitted(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	lent.Release()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if pinned, err := l.Snapshots.Pin(ctx); err == nil {
		t.Errorf("a snapshot of index %d is pinned", pinned.Index)
	}
}

// A substitute stands in for entries of the replica's own log, not for others at the same index.
func TestSubstituteMatchesTheLog(t *testing.T) {
	c, l := inSyncCluster(t, InSyncOptions{})
	l.cut = true
	c.put(l, AcksAll, put(1))
	c.settle()
	own := l.core.Leadership().Term
	for term, want := range map[uint64]error{own: nil, own + 1: ErrMisfit} {
		meta := SnapshotMeta{Shard: testShard, Index: l.core.Applied() + 1, Term: term}
		if err := l.core.restorer.fits(meta); !errors.Is(err, want) {
			t.Errorf("a substitute of term %d for an entry of term %d: %v", term, own, err)
		}
	}
}

// Who has signed off leaves at once, unless a majority needs it.
func TestAbsentReplicaLeavesTheSet(t *testing.T) {
	var absent ReplicaID
	c, _ := inSyncCluster(t, InSyncOptions{Absent: func(id ReplicaID) bool { return id == absent }})
	absent = 3
	c.tick(1)
	c.wantRecord(1, 2)
	c.replicas[2].cut = true
	c.tick(25)
	c.wantRecord(1, 3)
}

// A replica on a full volume catches up whenever tiering has freed a little, and soon refuses
// entries again: as a member it would hold acks=all for LagTicks each time.
func TestFullReplicaStaysOutOfTheSet(t *testing.T) {
	c, l := inSyncCluster(t, InSyncOptions{})
	full := c.replicas[3]
	full.core.SetLoad(Load{VolumeFull: true})
	for key := range 3 {
		c.tick(10)
		full.slow = true
		all := c.put(l, AcksAll, put(key))
		c.tick(1)
		all.wantErr(t, nil)
		full.slow = false
	}
	c.replicas[2].core.SetLoad(Load{VolumeFull: true}) // a majority needs one of them
	c.tick(10)
	c.wantRecord(1, 2, 3)
	if keepsUp(l, full) {
		t.Error("a member whose volume is full is reported to keep up")
	}
	full.core.SetLoad(Load{})
	c.tick(10)
	c.wantRecord(1, 3)
}

// A replica that is moved away while it is well is never missed: each record names three.
func TestMovedReplicaLeavesTheRecordFirst(t *testing.T) {
	c, l := inSyncCluster(t, InSyncOptions{})
	var refusal error
	l.core.ProposeConfChange(propose(raftpb.ConfChangeRemoveNode, 3).propose, func(err error) { refusal = err })
	if !errors.Is(refusal, ErrInSync) {
		t.Fatalf("the removal of a member: %v", refusal)
	}
	c.start(c.add(9))
	c.wantVoters(c.approach(1, 2, 9), 1, 2, 9)
	c.wantRecord(1, 2, 9)
	if slices.ContainsFunc(c.records, func(r InSyncRecord) bool { return len(r.Members) < 3 }) {
		t.Errorf("records: %v", c.records)
	}
}

// The end of a rolling upgrade is recorded without a change of leader.
func TestRecordBecomesBinding(t *testing.T) {
	upgraded := false
	c, _ := inSyncCluster(t, InSyncOptions{Binding: func() bool { return upgraded }})
	upgraded = true
	c.tick(10)
	if r := c.records; len(r) != 2 || r[0].Binding || !r[1].Binding || r[1].Number != 2 {
		t.Errorf("records: %v", r)
	}
}

// A replica's log may have what a later incarnation has not: it does not follow one.
func TestIncarnationsNeverMeet(t *testing.T) {
	c, l := inSyncCluster(t, InSyncOptions{})
	term, other := l.core.Leadership().Term, c.replicas[2].core
	other.outbound.send(other.rn, &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(FirstTerm(NextIncarnation(term)))})
	c.settle()
	if now := l.core.Leadership().Term; now != term {
		t.Errorf("the term went from %d to %d", term, now)
	}
	for _, term := range []uint64{0, 249_999, 250_000, 999_999, 1_000_000} {
		if first := FirstTerm(NextIncarnation(term)); !LaterIncarnation(first, term+200_000) {
			t.Errorf("after term %d a shard is rebuilt in term %d", term, first)
		}
	}
}
