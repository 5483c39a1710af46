package compact

import (
	"math"
	"testing"

	"thermocline/wal/batch"
)

func TestTheLongestDeleteRetentionKeepsTombstones(t *testing.T) {
	const now = 1_800_000_000_000

	fresh := batch.NewBuilder(batch.BuilderOptions{}).Add(now-5, []byte("k"), nil).Build()
	overflowed, err := batch.Retain(fresh, math.MinInt64+now-1, func(batch.Record) bool { return true })
	if err != nil {
		t.Fatal(err)
	}

	for name, b := range map[string]batch.Batch{"a new tombstone": fresh, "one that 0.3.0 has compacted once": overflowed} {
		for i, round := range []struct {
			retention int64
			left      int
		}{{math.MaxInt64, 1}, {math.MaxInt64, 1}, {math.MaxInt64 - 1000, 1}, {0, 1}, {0, 0}} {
			m := NewMap(0, 1<<20, nil)
			if _, err := m.Add(b); err != nil {
				t.Fatal(err)
			}

			b, err = NewFilter(Round{Newest: m, DeleteRetention: round.retention, Now: func() int64 { return now }}).Batch(b)
			if err != nil {
				t.Fatal(err)
			}
			if b.Count() != round.left || round.left > 0 && b.MaxTimestamp() != now-5 {
				t.Fatalf("%s, round %d: expected %d records of their time, found %d of the time %d", name, i, round.left, b.Count(), b.MaxTimestamp())
			}
		}
	}
}
