package index_test

import (
	"errors"
	"math/rand"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/wal/batch"
)

// randomSegment is what the oracle knows of a segment.
type randomSegment struct {
	row format.SegmentRow
	// Partition 0 has the offsets [from, to) in it.
	from, to int64
	away     bool
}

// oddBatch has times out of order, or none. It may be a marker, or what compaction has left of a batch.
func oddBatch(t *testing.T, rng *rand.Rand, next int64, epoch int32) batch.Batch {
	kind := rng.Intn(8)
	if kind == 0 {
		return batch.Gap(next, next+2, epoch)
	}

	builder := batch.NewBuilder(batch.BuilderOptions{BaseOffset: next, Control: kind == 1})
	for range 3 {
		ts := 100 + next + rng.Int63n(30)
		if kind == 2 {
			ts = -1
		}
		builder.Add(ts, nil, nil)
	}

	b, err := batch.Retain(builder.Build(), batch.KeepHorizon, func(r batch.Record) bool { return kind != 3 || r.OffsetDelta > 0 })
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// withRandomSegmentsAway makes runs that lack some segments. Half of those are back afterwards.
func withRandomSegmentsAway(t *testing.T, rng *rand.Rand, count int) (a *away, segments []randomSegment) {
	a = newAway(t, time.Second)
	for i := range count {
		s := randomSegment{from: a.shard.Partition(0).TieredEnd()}
		refs := [][]format.PartitionRef{{0}, {0, 1}, {1}}[rng.Intn(3)]
		a.shard.Append(refs, func(_ format.PartitionRef, next int64) batch.Batch { return oddBatch(t, rng, next, a.shard.Epoch) })
		if err := a.sealer.Roll(t.Context()); err != nil {
			t.Fatal(err)
		}

		// The eighth is in a run at once, and the last ones in none.
		if s.away = i%8 < 7 && i < count/8*8 && rng.Intn(4) == 0; s.away {
			rows := a.shard.Manifest().LevelZero()
			s.row = rows[len(rows)-1]
			a.store.SetObject(format.ObjectKey(cluster, s.row.Key), faulty.Ailment{Lost: true})
		}
		s.to = a.shard.Partition(0).TieredEnd()
		segments = append(segments, s)

		if err := a.sealer.Settle(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	for i, s := range segments {
		if s.away && rng.Intn(2) == 0 {
			segments[i].away = false
			a.store.SetObject(format.ObjectKey(cluster, s.row.Key), faulty.Ailment{})
		}
	}
	return a, segments
}

// loseListed hides both copies of a run, and perhaps one of the segments that are in none.
func (a *away) loseListed(rng *rand.Rand) {
	m := a.shard.Manifest()
	name, err := format.ParseName(m.Runs[rng.Intn(len(m.Runs))].Key)
	if err != nil {
		a.t.Fatal(err)
	}

	keys := []string{name.Key(), name.Twin().Key()}
	if rows := m.LevelZero(); len(rows) > 0 && rng.Intn(2) == 0 {
		keys = append(keys, rows[rng.Intn(len(rows))].Key)
	}
	for _, key := range keys {
		a.store.SetObject(format.ObjectKey(cluster, key), faulty.Ailment{Lost: true})
	}
}

// A look-up gives the record that it would give with all segments there, or fails. It may fail only if the
// partition has a gap before that record, and a segment that is away there reaches the time.
func TestLookUpsByTimeAmongRandomMissingSegments(t *testing.T) {
	for seed := range int64(24) {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewSource(seed))
			a, segments := withRandomSegmentsAway(t, rng, 8+rng.Intn(30))
			r, p := a.newReader(), a.partition(0)
			p.LogStart = rng.Int63n(p.TieredEnd/2 + 1)
			records := a.records(t, 0, p.LogStart)

			alsoListed := seed%2 == 1
			if alsoListed {
				a.loseListed(rng)
			}

			for ts := int64(100); ts < 140+p.TieredEnd; ts += 2 {
				want := p.TieredEnd
				if i := slices.IndexFunc(records, func(f index.Found) bool { return f.Timestamp >= ts }); i >= 0 {
					want = records[i].Offset
				}
				mayFail := alsoListed || mayHide(segments, p.LogStart, want, ts)

				got, ok, err := r.OffsetForTime(t.Context(), p, p.LogStart, ts)
				exact := err == nil && (ok && got.Offset == want || !ok && want == p.TieredEnd)
				if !exact && (!mayFail || !errors.Is(err, object.ErrNotFound)) {
					t.Fatalf("seed %d, time %d: expected offset %d, found %+v: %v", seed, ts, want, got, err)
				}

				first, passed, err := r.FirstSince(t.Context(), p, ts)
				if err != nil || first > want && !passed {
					t.Fatalf("seed %d, time %d: expected to begin at %d at the latest, found %d: %v", seed, ts, want, first, err)
				}
			}
		})
	}
}

// mayHide tells whether a segment is away that reaches a time, and lies in a gap between two offsets.
func mayHide(segments []randomSegment, from, to, ts int64) bool {
	for _, s := range segments {
		if !s.away || s.row.MaxTimestamp < ts {
			continue
		}

		// One without records of the partition lies in the gap that its neighbour leaves.
		if slices.ContainsFunc(segments, func(gap randomSegment) bool {
			return gap.from < gap.to && gap.from <= s.to && s.from <= gap.to && gap.to > from && gap.from <= to &&
				(gap.away || gap.row.Key != "" && gap.row.MaxTimestamp < ts)
		}) {
			return true
		}
	}
	return false
}

// Retention and a restore's check take offsets for sound unless a lost extent stands right before the next one.
func TestWalksAmongRandomMissingSegments(t *testing.T) {
	for seed := range int64(20) {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewSource(seed))
			a, segments := withRandomSegmentsAway(t, rng, 8+rng.Intn(30))
			a.loseListed(rng)
			p := a.partition(0)
			p.Unlisted = true

			reached, told := int64(0), false
			goOnAt := func(offset int64) {
				if offset < reached || offset > reached && !told {
					t.Errorf("seed %d: expected offset %d or a lost extent, found offset %d", seed, reached, offset)
				}
			}

			err := a.newReader().EachExtent(t.Context(), p, 0, func(x *index.Extent) bool {
				if !x.Lost {
					goOnAt(x.FirstOffset)
					reached = segments[slices.IndexFunc(segments, func(s randomSegment) bool { return s.to > x.FirstOffset })].to
				}
				told = x.Lost
				return true
			})
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			goOnAt(p.TieredEnd)
		})
	}
}
