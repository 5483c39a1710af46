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
		b, err := firstWithContent(end-count, end, fetch)
		if err != nil {
			return 0, err
		}
		if b == nil {
			break
		}

		skipped, found := partition.ReadSkip(b)
		if !found || skipped.From > end-count {
			break
		}
		count -= max(end-skipped.To, 0)
		end = skipped.From
	}
	return max(end-count, start), nil
}

// firstWithContent returns the first batch from an offset on that does not only cover offsets, or nil if none lies before end.
func firstWithContent(offset, end int64, fetch func(int64) ([]byte, error)) (batch.Batch, error) {
	for offset < end {
		batches, err := fetch(offset)
		if err != nil {
			return nil, err
		}

		b, _, err := batch.Next(batches)
		switch {
		case err != nil: // nothing came, or only a part of a batch with records
			return nil, nil
		case !b.IsGap():
			return b, nil
		}
		offset = max(offset, b.LastOffset()) + 1
	}
	return nil, nil
}
