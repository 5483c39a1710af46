package compact

import (
	"fmt"
	"testing"

	"thermocline/wal/batch"
)

// Tombstones of another cluster may be overdue when they are first seen. Those that do not
// fit into the Map have deleted nothing yet.
func TestOverdueTombstonesWaitForTheMap(t *testing.T) {
	const keys = 2 * firstHomes
	bl := batch.NewBuilder(batch.BuilderOptions{})
	for i := range keys {
		bl.Add(1, fmt.Append(nil, i), nil)
	}
	b, err := batch.Retain(bl.Build(), 5, func(batch.Record) bool { return true })
	if err != nil {
		t.Fatal(err)
	}
	m := NewMap(0, 0, nil)
	if fits, err := m.Add(b); fits || err != nil {
		t.Fatalf("expected the Map to fill up: %v", err)
	}
	out, err := NewFilter(Round{Newest: m, Now: func() int64 { return 9 }}).Batch(b)
	if err != nil || int64(out.Count()) < keys-m.End() {
		t.Errorf("the Map knows %d of %d tombstones, and %d are left: %v", m.End(), keys, out.Count(), err)
	}
}

func TestASupersededTombstoneStaysForATable(t *testing.T) {
	bl := batch.NewBuilder(batch.BuilderOptions{})
	for _, value := range [][]byte{[]byte("old"), nil, []byte("new")} {
		bl.Add(1, []byte("k"), value)
	}
	b, m := bl.Build(), NewMap(0, 1<<20, nil)
	if _, err := m.Add(b); err != nil {
		t.Fatal(err)
	}

	for _, step := range []struct {
		now  int64
		left int
	}{{100, 2}, {109, 2}, {110, 1}} {
		var err error
		b, err = NewFilter(Round{Newest: m, KeepTombstones: true, DeleteRetention: 10, Now: func() int64 { return step.now }}).Batch(b)
		if err != nil || b.Count() != step.left {
			t.Fatalf("at %d: expected %d records, found %d: %v", step.now, step.left, b.Count(), err)
		}
	}
}

func TestTheTimeOfAMirroredTombstoneBeginsHere(t *testing.T) {
	type step struct {
		now int64
		// older: another shard still has the value.
		older bool
		left  int
	}

	for name, steps := range map[string][]step{
		"in one shard": {{100, false, 1}, {109, false, 1}, {110, false, 0}},
		"after a move": {{50, true, 1}, {100, false, 1}, {109, false, 1}, {110, false, 0}},
	} {
		b := batch.NewBuilder(batch.BuilderOptions{BaseOffset: 7, LeaderEpoch: 3}).Add(1, []byte("k"), nil).Build()
		b, err := batch.Retain(b, 5, func(batch.Record) bool { return true })
		if err != nil {
			t.Fatal(err)
		}

		var clean int64
		for _, s := range steps {
			m := NewMap(clean, 1<<20, nil)
			if _, err := m.Add(b); err != nil {
				t.Fatal(err)
			}
			clean = m.End()

			b, err = NewFilter(Round{Newest: m, FirstOwnEpoch: 4, Older: s.older, DeleteRetention: 10, Now: func() int64 { return s.now }}).Batch(b)
			if err != nil {
				t.Fatal(err)
			}
			if b.Count() != s.left || s.left > 0 && b.MaxTimestamp() != 1 {
				t.Fatalf("%s, at %d: expected %d records of the time 1, found %d of the time %d", name, s.now, s.left, b.Count(), b.MaxTimestamp())
			}
		}
	}
}
