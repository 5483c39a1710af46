package index_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/wal/batch"
)

const (
	// In withSegmentAway, partition 0 has two records in each segment, but for a marker in one and an empty batch in the next.
	awaySegments  = 11
	markerSegment = 4
	// Partition 1 has records only in the first segment.
	quietRef = 1
)

func timeOfOffset(offset int64) int64 { return 1000 + 10*offset }

// withSegmentAway returns a shard that has a run and newer segments, and the offsets that partition 0 has in
// the one that is away. With early it was away when the run was made.
func withSegmentAway(t *testing.T, segment int, early bool) (_ *away, key string, from, to int64) {
	a := newAway(t, 10*time.Millisecond)
	for i := range awaySegments {
		refs := []format.PartitionRef{0, quietRef}
		if i > 0 {
			refs = refs[:1]
		}

		begin := a.shard.Partition(0).TieredEnd()
		a.shard.Append(refs, func(_ format.PartitionRef, next int64) batch.Batch {
			if i == markerSegment+1 {
				return batch.Gap(next, next+2, a.shard.Epoch)
			}
			b := batch.NewBuilder(batch.BuilderOptions{BaseOffset: next, Control: i == markerSegment})
			return b.Add(timeOfOffset(next), nil, []byte("v")).Add(timeOfOffset(next+1), nil, []byte("v")).Build()
		})

		if err := a.sealer.Roll(background(t)); err != nil {
			t.Fatal(err)
		}
		if i == segment {
			rows := a.shard.Manifest().LevelZero()
			key, from, to = format.ObjectKey(cluster, rows[len(rows)-1].Key), begin, a.shard.Partition(0).TieredEnd()
			a.store.SetObject(key, faulty.Ailment{Lost: early})
		}
	}

	a.settle()
	a.store.SetObject(key, faulty.Ailment{Lost: true})
	return a, key, from, to
}

func (a *away) newReader() *index.Reader {
	return newReader(a.t, a.store, index.Options{BackoffMin: time.Millisecond, BackoffMax: time.Millisecond})
}

func eachSegmentAway(t *testing.T, check func(t *testing.T, a *away, key string, from, to int64)) {
	for _, segment := range []int{0, 1, markerSegment - 1, 6, 8, awaySegments - 1} {
		for _, early := range []bool{false, true} {
			t.Run(fmt.Sprint(segment, early), func(t *testing.T) {
				a, key, from, to := withSegmentAway(t, segment, early)
				check(t, a, key, from, to)

				a.store.SetObject(key, faulty.Ailment{})
				check(t, a, key, 0, 0)
			})
		}
	}
}

// Else a trim by time would delete later records, and a consumer would skip them.
func TestALookUpByTimeNeverPassesOverItsRecord(t *testing.T) {
	eachSegmentAway(t, func(t *testing.T, a *away, key string, from, to int64) {
		p := a.partition(0)
		lookUpEachTime(t, a, p, key, from, to)

		// The partition has moved right behind the segment.
		p.Loans, p.Lenders = []format.Loan{{Shard: 1, End: to}}, map[uint32]*format.Manifest{1: p.Manifest}
		lookUpEachTime(t, a, p, key, from, to)

		if _, ok, err := a.newReader().OffsetForTime(background(t), a.partition(quietRef), 0, 1<<40); (from > 0 || to == 0) && (ok || err != nil) {
			t.Errorf("a partition that has nothing in the segment: expected no record, found %v: %v", ok, err)
		}
	})
}

// lookUpEachTime allows an error only for the times of the offsets that are away.
func lookUpEachTime(t *testing.T, a *away, p index.Partition, key string, from, to int64) {
	r, records := a.newReader(), a.records(t, 0, 0)
	isAway := func(f index.Found) bool { return from <= f.Offset && f.Offset < to }

	for _, want := range records {
		got, ok, err := r.OffsetForTime(background(t), p, 0, want.Timestamp)

		var named *index.ObjectError
		failed := errors.Is(err, object.ErrNotFound) && errors.As(err, &named) && named.Key == key
		if (!ok || got != want) && (!isAway(want) || !failed) {
			t.Errorf("[%d, %d) are away: expected %+v, found %+v: %v", from, to, want, got, err)
		}

		first, passed, err := r.FirstSince(background(t), p, want.Timestamp)
		if err != nil || first > want.Offset && !passed || first < want.Offset-8 {
			t.Errorf("[%d, %d) are away: expected to begin at %d or just before, found %d: %v", from, to, want.Offset, first, err)
		}
	}
}

func TestALostExtentDoesNotHideTheGapBehindIt(t *testing.T) {
	a, key, from, _ := withSegmentAway(t, 2, true)

	var before string
	if err := a.newReader().EachExtent(background(t), a.partition(0), from-1, func(x *index.Extent) bool {
		before = format.ObjectKey(cluster, x.Key())
		return false
	}); err != nil || before == key {
		t.Fatalf("expected the segment before %s, found %s: %v", key, before, err)
	}
	a.store.SetObject(before, faulty.Ailment{Lost: true})

	if got, _, err := a.newReader().OffsetForTime(background(t), a.partition(0), 0, timeOfOffset(from)); !errors.Is(err, object.ErrNotFound) {
		t.Errorf("expected an error, found %+v: %v", got, err)
	}
}

// Compaction leaves gaps too, which hide nothing.
func TestAGapCountsOnlyWhereARunLacksASegment(t *testing.T) {
	a, _, _, _ := withSegmentAway(t, 1, true)
	p := a.partition(0)
	p.TieredEnd += 10

	if _, ok, err := a.newReader().OffsetForTime(background(t), p, 0, 1<<40); ok || err != nil {
		t.Errorf("expected no record, found %v: %v", ok, err)
	}
}

// Else retention would move the log's start past them.
func TestAWalkTellsOfSegmentsThatARunLacks(t *testing.T) {
	eachSegmentAway(t, func(t *testing.T, a *away, _ string, from, to int64) {
		const lost = -1
		p := a.partition(0)
		p.Unlisted = true

		var got []int64
		err := a.newReader().EachExtent(background(t), p, 0, func(x *index.Extent) bool {
			if got = append(got, x.FirstOffset); x.Lost {
				got[len(got)-1] = lost
			}
			return true
		})
		if err != nil || len(got) != awaySegments {
			t.Fatalf("expected an extent for each segment, found %v: %v", got, err)
		}

		for i, first := range got {
			if want := int64(2 * i); first != want && (first != lost || want != from || from == to) {
				t.Errorf("[%d, %d) are away: found extents at %v", from, to, got)
			}
		}
	})
}

func TestTheLargestTimestampMayBeInASegmentThatIsBack(t *testing.T) {
	a, key, from, to := withSegmentAway(t, 2, true)
	a.store.SetObject(key, faulty.Ailment{})

	p := a.partition(0)
	p.TieredEnd = to

	for _, start := range []int64{0, from, to - 1} {
		if got, _, err := a.newReader().MaxTimestamp(background(t), p, start); err != nil || got.Offset != to-1 {
			t.Errorf("from %d: expected offset %d, found %+v: %v", start, to-1, got, err)
		}
	}
}

// A partition may end before records that its shard still has.
func TestASegmentThatIsBackAddsNothingBehindThePartitionsEnd(t *testing.T) {
	a, key, from, _ := withSegmentAway(t, 2, true)
	a.store.SetObject(key, faulty.Ailment{})

	p := a.partition(0)
	p.TieredEnd = from

	if got, _, err := a.newReader().MaxTimestamp(background(t), p, 0); err != nil || got.Offset != from-1 {
		t.Errorf("expected offset %d, found %+v: %v", from-1, got, err)
	}
}

// withRunThatLacks makes a run of a segment for each of eight times, with two records of that time each.
// It returns the keys of those that were away meanwhile, and are back.
func withRunThatLacks(t *testing.T, times [8]int64, lacked ...int) (a *away, keys []string) {
	a = newAway(t, time.Second)
	for i, ts := range times {
		a.shard.Append([]format.PartitionRef{0}, func(_ format.PartitionRef, next int64) batch.Batch {
			return batch.NewBuilder(batch.BuilderOptions{BaseOffset: next}).Add(ts, nil, nil).Add(ts, nil, nil).Build()
		})
		if err := a.sealer.Roll(t.Context()); err != nil {
			t.Fatal(err)
		}

		if slices.Contains(lacked, i) {
			key := format.ObjectKey(cluster, a.shard.Manifest().LevelZero()[i].Key)
			a.store.SetObject(key, faulty.Ailment{Lost: true})
			keys = append(keys, key)
		}
	}

	a.settle()
	a.hide(false)
	return a, keys
}

func TestOfEqualLargestTimestampsTheFirstIsFound(t *testing.T) {
	for _, lacked := range []int{2, 5} {
		synctest.Test(t, func(t *testing.T) {
			a, _ := withRunThatLacks(t, [8]int64{1, 1, 9, 1, 1, 9, 1, 1}, lacked)

			if got, _, err := a.newReader().MaxTimestamp(t.Context(), a.partition(0), 0); err != nil || got.Offset != 4 {
				t.Errorf("the run lacks segment %d: expected offset 4, found %+v: %v", lacked, got, err)
			}
		})
	}
}

// Else retention would pass over the rest of the extent in which the log begins.
func TestAWalkMayBeginInsideASegmentThatIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _ := withRunThatLacks(t, [8]int64{}, 2, 3, 4)
		r, p := a.newReader(), a.partition(0)
		p.Unlisted = true

		for from := range p.TieredEnd {
			var got []int64
			err := r.EachExtent(t.Context(), p, from, func(x *index.Extent) bool { got = append(got, x.FirstOffset); return true })
			if want := from / 2 * 2; err != nil || !slices.Contains(got, want) {
				t.Errorf("from offset %d: expected the extent at %d, found those at %v: %v", from, want, got, err)
			}
		}
	})
}

// A segment that compaction has written has a higher number than all others, but keeps its place among them.
func TestCompactionBeforeAGapDoesNotHideIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, keys := withRunThatLacks(t, [8]int64{10, 11, 12, 13, 14, 15, 16, 17}, 4)
		a.store.SetObject(keys[0], faulty.Ailment{Lost: true})

		lastOnly := func(b batch.Batch) (batch.Batch, error) {
			return batch.Retain(b, batch.KeepHorizon, func(r batch.Record) bool { return r.OffsetDelta > 0 })
		}
		if err := a.sealer.Clean(t.Context(), map[format.PartitionRef]*tiering.Cleaning{0: {UpTo: 8, Filter: lastOnly}}); err != nil {
			t.Fatal(err)
		}

		r, p := a.newReader(), a.partition(0)
		if got, _, err := r.OffsetForTime(t.Context(), p, 0, 13); err != nil || got.Offset != 7 {
			t.Errorf("expected offset 7, which compaction has kept, found %+v: %v", got, err)
		}
		if got, _, err := r.OffsetForTime(t.Context(), p, 0, 14); !errors.Is(err, object.ErrNotFound) {
			t.Errorf("expected an error for the lost records' time, found %+v: %v", got, err)
		}
	})
}
