package skip

import (
	"math/rand/v2"
	"slices"
	"testing"

	"thermocline/ingest/partition"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

func TestBackCountsNoSkippedOffsets(t *testing.T) {
	const billion = 1_000_000_000

	// 100 records, a skip, 5 records, another skip, 3 records.
	skips := []partition.Skip{{From: 100, To: 5*billion + 100}, {From: 5*billion + 105, To: 6*billion + 105}}
	fetch := func(offset int64) (batches []byte, _ error) {
		for _, s := range skips {
			for _, b := range s.Batches() {
				if offset >= s.From && b.LastOffset() >= offset {
					batches = append(batches, b...)
				}
			}
		}
		if offset < 100 || offset >= skips[0].To && offset < skips[1].From || offset >= skips[1].To {
			return batch.NewBuilder(batch.BuilderOptions{BaseOffset: offset}).Add(1, nil, nil).Build(), nil
		}
		return batches, nil
	}

	for count, want := range map[int64]int64{
		0: 6*billion + 108, 3: 6*billion + 105, 4: 5*billion + 104, 8: 5*billion + 100, 9: 99, 58: 50, 98: 10, 500: 10,
	} {
		if found, err := Back(10, 6*billion+108, count, fetch); err != nil || found != want {
			t.Errorf("the last %d: expected offset %d, found %d, %v", count, want, found, err)
		}
	}
}

// Each incarnation may begin with a skip of any length, and has batches of up to three records.
func TestSearchesInRandomLogs(t *testing.T) {
	for seed := range uint64(6000) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var log []batch.Batch
		var records []int64
		var end int64
		var epoch int32
		compacted := seed%2 == 0 // Batches are missing then, and their offsets still count.

		for incarnation := range uint32(1 + rng.IntN(4)) {
			epoch = int32(shard.FirstTerm(incarnation)) + 1
			if incarnation > 0 && rng.IntN(3) > 0 {
				skipped := partition.Skip{From: end, To: end + 1 + rng.Int64N([]int64{5, 100, 1 << 33}[rng.IntN(3)]), LeaderEpoch: epoch}
				batches := skipped.Batches()
				if compacted {
					batches = batches[len(batches)-1:]
				}
				log, end = append(log, batches...), skipped.To
			}

			for range rng.IntN(30) {
				builder, first := batch.NewBuilder(batch.BuilderOptions{}), end
				for range 1 + rng.IntN(3) {
					builder.Add(1, nil, nil)
					records, end = append(records, end), end+1
				}
				b := builder.Build()
				b.Stamp(first, epoch)
				if !compacted || rng.IntN(2) == 0 {
					log = append(log, b)
				}
			}
		}
		if compacted { // It never removes the last one.
			b := batch.NewBuilder(batch.BuilderOptions{}).Add(1, nil, nil).Build()
			b.Stamp(end, epoch)
			log, records, end = append(log, b), append(records, end), end+1
		}

		count := 1 + rng.IntN(len(records)+5)
		s := NewSearch(0, end, int64(count), epoch)
		for probes := 0; ; probes++ {
			offset, more := s.Wants()
			if !more {
				break
			}
			if probes == 100 {
				t.Fatalf("seed %d: the search does not end", seed)
			}
			s.Take(log[slices.IndexFunc(log, func(b batch.Batch) bool { return b.LastOffset() >= offset })])
		}

		first, _ := slices.BinarySearch(records, s.Offset())
		if got := len(records) - first; got != min(count, len(records)) {
			t.Fatalf("seed %d: expected the last %d of %d records, found %d", seed, count, len(records), got)
		}
	}
}
