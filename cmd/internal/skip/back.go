package skip

import (
	"thermocline/ingest/partition"
	"thermocline/wal/batch"
)

// Back returns the offset that lies count before end, or start, without counting offsets that were skipped.
// Else "the last 50" of a promoted partition would lie among those, and leave out all its records.
// fetch returns the first batches from an offset on.
func Back(start, end, count int64, fetch func(offset int64) ([]byte, error)) (int64, error) {
	for count > 0 && end-count > start {
		batches, err := fetch(end - count)
		if err != nil {
			return 0, err
		}

		skipped, found := firstSkip(batches)
		if !found || skipped.From > end-count {
			break
		}
		count -= max(end-skipped.To, 0)
		end = skipped.From
	}
	return max(end-count, start), nil
}

// firstSkip tells whether the first batch that is not empty ends a stretch of skipped offsets.
func firstSkip(batches []byte) (partition.Skip, bool) {
	for {
		b, rest, err := batch.Next(batches)
		if err != nil {
			return partition.Skip{}, false
		}
		if !b.IsGap() {
			return partition.ReadSkip(b)
		}
		batches = rest
	}
}
