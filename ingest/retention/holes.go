package retention

import (
	"cmp"
	"context"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/wal/batch"
)

// hole is the offsets between the last record that goes and the first batch that stays. Compaction or a loss has left them empty.
type hole struct {
	// from is the first of them, and extent is where the extent begins that has it.
	from, extent int64
	// bytes stay only for its sake. last tells that no record lies behind it.
	bytes int64
	last  bool
}

func (l *look) mayHaveHoles() bool { return l.view.MayHaveSkips() || l.view.MayHaveGaps() }

// holeBeforeStart returns the one that ends at the new log start, or nil.
//
// Say that a group has read offsets 0 to 4, which expire. A failover has skipped from 5 to 1000, or compaction has removed those.
// If the log began at 1000, the commit 5 would be out of range, and a reset to the end would pass over records that are there.
func (l *look) holeBeforeStart(ctx context.Context) (*hole, error) {
	v := l.view
	if !l.mayHaveHoles() || l.start > v.TieredEnd {
		return nil, nil
	}

	h := &hole{from: l.start, extent: l.start}
	var markers int64
	for found := false; !found && h.from > v.LogStart; {
		last, err := l.extentBefore(ctx, h.from)
		if err != nil {
			return nil, err
		}

		found = last.recordsEnd >= 0
		markers += last.markers
		if last.recordsEnd < h.from {
			h.from, h.extent = max(last.first, last.recordsEnd, v.LogStart), last.first
		}
	}

	if h.from+markers == l.start { // No offset is empty.
		return nil, nil
	}
	return h, nil
}

// unlessExpiredFollows has the results of inside for batches that have no age of their own. They stay unless the next record is too old.
//
// Say that compaction leaves only a marker in an extent, a day before the next record expires. The extent then has the time
// of that rewrite, and would keep the record for a whole retention more.
func (l *look) unlessExpiredFollows(ctx context.Context, from int64) (first int64, kept bool, _ error) {
	if from < l.expired {
		return from, false, nil
	}

	var found bool
	var unread int64
	note := func(b batch.Batch) (more bool) {
		unread -= int64(len(b))
		found = b.LastOffset() >= max(from, l.view.LogStart) && b.Count() > 0 && !b.IsControl()
		if t := b.MaxTimestamp(); found && l.dated(t) {
			l.due = min(l.due, l.end(t))
			if l.tooOld(t) {
				l.expired = b.BaseOffset()
			}
		}
		return !found
	}

	var failed error
	err := l.store.EachExtent(ctx, l.stored(), from, func(x *index.Extent) bool {
		if x.Lost {
			return false
		}

		// What cannot be read may have young records, and may come back.
		unread = x.Bytes
		failed = l.store.EachBatch(ctx, x, note)
		return !found && failed == nil && unread == 0
	})
	return from, from >= l.expired, cmp.Or(err, failed)
}

// extentEnd says how an extent ends before some offset.
type extentEnd struct {
	// first is where it begins. recordsEnd is the offset behind its last record, or -1.
	first, recordsEnd int64
	// markers counts those of transactions behind that record.
	markers int64
}

// extentBefore describes the extent that has the offset before end. A search stays within one shard's part of the log.
// If it finds none, that is an empty one from the start of that part on.
func (l *look) extentBefore(ctx context.Context, end int64) (extentEnd, error) {
	last := extentEnd{recordsEnd: -1}
	for _, loan := range l.view.Loans {
		if loan.End < end {
			last.first = loan.End
		}
	}

	note := func(b batch.Batch) (more bool) {
		_, isSkip := partition.ReadSkip(b)
		switch {
		case b.BaseOffset() >= end:
			return false
		case isSkip, b.Count() == 0, b.LastOffset() < l.view.LogStart:
		case b.IsControl():
			last.markers++
		default:
			last.recordsEnd, last.markers = min(lastRecordOf(b)+1, end), 0
		}
		return true
	}

	var failed error
	err := l.store.EachExtent(ctx, l.stored(), end-1, func(x *index.Extent) bool {
		switch {
		case x.FirstOffset >= end:
		case x.Lost, l.isDense(x, end):
			last.recordsEnd = end
		default:
			last.first = x.FirstOffset
			failed = l.store.EachBatch(ctx, x, note)
		}
		return false
	})
	return last, cmp.Or(err, failed)
}

// lastRecordOf returns that record's offset. Compaction leaves a batch its last offset, also without the record.
func lastRecordOf(b batch.Batch) int64 {
	if b.BaseOffset()+int64(b.Count()) > b.LastOffset() {
		return b.LastOffset()
	}

	var last int64
	err := batch.Iterate(b, func(r batch.Record) bool {
		last = b.BaseOffset() + int64(r.OffsetDelta)
		return true
	})
	if err != nil { // A batch that cannot be read must expire all the same.
		return b.LastOffset()
	}
	return last
}

// isDense tells, without a read, that an extent has records up to an offset. A skip begins a leader epoch, and so an extent,
// and has no timestamp. In a mirrored log its first batches may follow records, which shows in more offsets than bytes.
func (l *look) isDense(x *index.Extent, end int64) bool {
	return !l.view.MayHaveGaps() && l.dated(x.MaxTimestamp) && end-x.FirstOffset <= x.Bytes
}
