package skip

import (
	"testing"

	"thermocline/ingest/partition"
	"thermocline/wal/batch"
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
