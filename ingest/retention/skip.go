package retention

import (
	"cmp"
	"context"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/wal/batch"
)

// keptSkip is where skipped offsets begin, and where the extent begins that has their first batch.
type keptSkip struct {
	from, extent int64
	// bytes stay only for its sake. alone tells that no record lies behind it.
	bytes int64
	alone bool
}

// trailingSkip returns the first skip between the last record that is to go and the new log start, or nil.
//
// Say that a group has read offsets 0 to 4, and a failover skips from 5 to a billion. Its commit stays 5.
// If the log began at a billion, that commit would be out of range, and a reset to the end would pass over new records.
func (l *look) trailingSkip(ctx context.Context) (skip *keptSkip, _ error) {
	v := l.view

	if !v.MayHaveSkips() || l.start > v.TieredEnd {
		return nil, nil
	}

	for end := l.start; end > v.LogStart; {
		last, err := l.lastExtentBefore(ctx, end)
		if last == nil || err != nil {
			return skip, err
		}

		if last.skipFrom >= 0 {
			skip = &keptSkip{from: max(last.skipFrom, v.LogStart), extent: last.first}
		}
		if skip != nil && skip.from < end { // A skip may begin in an earlier extent than that of its marker.
			skip.extent = last.first
		}

		if last.hasRecords {
			break
		}
		end = last.first
	}
	return skip, nil
}

// extentEnd says how an extent ends. skipFrom is where the first skip behind its last record begins, or -1.
type extentEnd struct {
	first, skipFrom int64
	hasRecords      bool
}

// lastExtentBefore reads the extent that has the offset before end, up to there. It returns nil if that is lost, or if there is none.
func (l *look) lastExtentBefore(ctx context.Context, end int64) (last *extentEnd, _ error) {
	note := func(b batch.Batch) (more bool) {
		if b.BaseOffset() >= end {
			return false
		}

		skip, isSkip := partition.ReadSkip(b)
		switch {
		case isSkip && last.skipFrom < 0:
			last.skipFrom = skip.From
		case !b.IsControl() && b.Count() > 0:
			last.skipFrom, last.hasRecords = -1, true
		}
		return true
	}

	var failed error
	err := l.store.EachExtent(ctx, l.stored(), end-1, func(x *index.Extent) bool {
		if x.Lost || x.FirstOffset >= end {
			return false
		}

		// A skip begins a leader epoch, and so an extent. If that has a timestamp, a record lies behind it, and nothing needs to be read.
		last = &extentEnd{first: x.FirstOffset, skipFrom: -1, hasRecords: l.dated(x.MaxTimestamp)}
		if !last.hasRecords {
			failed = l.store.EachBatch(ctx, x, note)
		}
		return false
	})
	return last, cmp.Or(err, failed)
}
