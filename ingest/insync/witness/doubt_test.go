package witness

import (
	"testing"

	"thermocline/ingest/insync"
	"thermocline/metadata"
	"thermocline/wal"
)

// Two are rolled back beside a follower that has an acknowledged entry, and has not heard of its commit.
func TestAPeersEndCountsAfterEveryStart(t *testing.T) {
	c := newCluster(t, 1, 2, 3)
	w := c.start(1, &directory{}, 5)
	if _, ok := w.Respond(t.Context(), 3, c.start(3, &directory{}, 7).message(t.Context())); !ok {
		t.Fatal("the request is not understood")
	}
	if doubt := w.Doubt(1); doubt.Abstain || doubt.End.Index != 7 {
		t.Errorf("expected a vote for logs that reach index 7, found %+v", doubt)
	}
	w.tick(t.Context(), endsWait)
	if doubt := w.Doubt(1); doubt.End.Index != 0 {
		t.Errorf("expected that the peer's end counts no more, found %+v", doubt)
	}
}

// Replica 3 lags and replica 1 starts. Replica 2 responds later, with entries that may be uncommitted, and may die with them.
func TestOnlyASuspectAbstainsAndKeepsAnEnd(t *testing.T) {
	for name, x := range map[string]struct {
		told                    uint64
		copied, strict, suspect bool
	}{
		"nothing is amiss":              {told: 5},
		"it had told the store of more": {told: 9, suspect: true},
		"it is a copy":                  {told: 5, copied: true, suspect: true},
		"the policy is strict":          {told: 5, strict: true, suspect: true},
	} {
		layout := func(metadata.ShardID) ([]metadata.ReplicaID, bool) { return []metadata.ReplicaID{1, 2, 3}, x.strict }
		m := NewMachine(1, map[wal.ShardID]*wal.RecoveredShard{1: logTo(5)}, x.copied, layout)
		m.HearStore(Reading{
			Own:     positions{1: {Index: x.told, Term: 2}},
			Records: map[metadata.ShardID]insync.Record{1: {Members: []metadata.ReplicaID{1, 2}, Binding: true}},
		})

		m.Tick(endsWait)
		if m.Abstains() != x.suspect {
			t.Errorf("%s: it abstains: %v", name, m.Abstains())
		}

		m.HearPeer(2, Report{Ends: positions{1: {Index: 11, Term: 2}}})
		m.Tick(endsWait)
		if doubt := m.Doubt(1); doubt.Abstain || (doubt.End.Index == 11) != x.suspect {
			t.Errorf("%s: after its peer has responded, its doubt is %+v", name, doubt)
		}
	}
}

// The store may have been read after the start, and the directory marked as a copy by a move.
func TestALateCleanStopEndsTheDoubt(t *testing.T) {
	layout := func(metadata.ShardID) ([]metadata.ReplicaID, bool) { return []metadata.ReplicaID{1, 2, 3}, true }
	m := NewMachine(1, map[wal.ShardID]*wal.RecoveredShard{1: logTo(5)}, true, layout)
	m.Tick(endsWait)
	before := m.Abstains()

	m.HearStore(Reading{Clean: true})
	if !before || m.Abstains() || m.Report().Copied {
		t.Errorf("it abstains before: %v, and afterwards: %v", before, m.Abstains())
	}
}

// A read that fails in part is repeated, and the next one may get less.
func TestAFailedReadDoesNotEndTheDoubt(t *testing.T) {
	layout := func(metadata.ShardID) ([]metadata.ReplicaID, bool) { return []metadata.ReplicaID{1, 2, 3}, true }
	m := NewMachine(1, map[wal.ShardID]*wal.RecoveredShard{1: logTo(5)}, false, layout)
	m.HearStore(Reading{Records: map[metadata.ShardID]insync.Record{1: {Members: []metadata.ReplicaID{1, 2}, Binding: true}}})
	before := m.Abstains()

	m.HearStore(Reading{})
	if !before || !m.Abstains() {
		t.Errorf("it abstains before: %v, and afterwards: %v", before, m.Abstains())
	}
}

// suspectOf starts replica 1 after a crash, with a log that ends at 5. It shares its in-sync set with replica 2.
func suspectOf(replicas *[]metadata.ReplicaID) *Machine {
	layout := func(metadata.ShardID) ([]metadata.ReplicaID, bool) { return *replicas, true }
	m := NewMachine(1, map[wal.ShardID]*wal.RecoveredShard{1: logTo(5)}, false, layout)
	m.HearStore(Reading{Records: map[metadata.ShardID]insync.Record{1: {Members: []metadata.ReplicaID{1, 2}, Binding: true}}})
	m.Tick(endsWait)
	return m
}

// A replica that is out of service tells no end. Its log may have an acknowledged entry beyond what it knows to be committed.
func TestAMemberDoesNotVouchWithoutItsEnd(t *testing.T) {
	at5, at6 := positions{1: {Index: 5, Term: 2}}, positions{1: {Index: 6, Term: 2}}
	for name, x := range map[string]struct {
		member           Report
		alone, withOther bool
	}{
		"it tells its end":             {Report{Committed: at5, Ends: at6}, true, true},
		"its log is out of service":    {Report{Committed: at5, Ends: positions{1: {}}}, false, false},
		"it has no log of this shard":  {Report{Committed: positions{2: {Index: 9}}, Ends: positions{2: {Index: 9}}}, false, true},
		"its release tells of nothing": {Report{}, true, true},
	} {
		m := suspectOf(&[]metadata.ReplicaID{1, 2, 3})
		m.HearPeer(2, x.member)
		alone := !m.Abstains()

		m.HearPeer(3, Report{Committed: at5, Ends: at5})
		if withOther := !m.Abstains(); alone != x.alone || withOther != x.withOther {
			t.Errorf("%s: the suspect votes after its report: %v, and after both: %v", name, alone, withOther)
		}
	}
}

// Replica 3 has told of uncommitted entries, and is then replaced. No log will ever have them.
// The simulator cannot find this rule's planted bug: there, a replica leaves only by an entry that lies beyond its end.
func TestTheEndOfARemovedPeerBlocksNoVote(t *testing.T) {
	for bugs, want := range map[Bugs]uint64{{}: 6, {KeepRemovedEnds: true}: 9} {
		replicas := []metadata.ReplicaID{1, 2, 3}
		m := suspectOf(&replicas)
		m.Bugs = bugs
		m.HearPeer(2, Report{Ends: positions{1: {Index: 6, Term: 2}}})
		m.HearPeer(3, Report{Ends: positions{1: {Index: 9, Term: 2}}})
		before := m.Doubt(1).End.Index

		replicas = []metadata.ReplicaID{1, 2, 4}
		if after := m.Doubt(1).End.Index; before != 9 || after != want {
			t.Errorf("with %+v: expected to demand index 9 and then %d, found %d and %d", bugs, want, before, after)
		}
	}
}
