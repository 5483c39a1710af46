package mirror

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/wal/batch"
)

// A group's offset need not be that of its next record. Say that it has committed 5, a transaction's marker is at 5,
// and young records follow from 6 on. Kafka keeps their whole segment. Here the marker can expire by itself, and the log
// then begins at 6. The group is out of range, and auto.offset.reset=latest passes over all that it has yet to read.
// The same holds for expired records that the copy still has, and that Kafka has compacted away.

// checkStayInRange notes the groups whose next record stays here, while retention can pass their offset.
// first is the first record that has not expired.
func (m *mirror) checkStayInRange(ctx context.Context, s *survey, p *pair, positions map[string]int64, first kadm.ListedOffset) {
	failures := map[int64]error{}
	bySize := p.retentionBytes != noLimit

	for _, next := range slices.Compact(slices.Sorted(maps.Values(positions))) {
		if !bySize && next >= first.Offset {
			break
		}

		unread, err := m.source.nextUnread(ctx, &p.from, next, p.to.end)
		if err != nil {
			failures[next] = err
			continue
		}

		record := max(next, p.to.end) // A group that has read everything waits for that one.
		if unread != nil {
			record, _ = firstFrom(unread, next)
		}
		if record == next { // That stays, and so does the size behind it.
			bySize = false
			continue
		}

		passed, err := m.target.canPass(ctx, p, next, record, first)
		if !passed && err == nil && !p.compacted { // The size behind it was measured, which may have read the whole backlog.
			bySize = false
		}

		if failures[next] = err; passed {
			failures[next] = stuck(fmt.Sprintf("retention can delete its offset %d after the cut-over, and auto.offset.reset then decides where it goes on. "+
				"Its next record is at %d: set it there in the cluster in which it has committed last, let it catch up, delete a group that nobody uses, or add --accept-loss", next, record))
		}
	}

	for _, name := range slices.Sorted(maps.Keys(positions)) {
		s.add(failures[positions[name]], "group %q in %v", name, p)
	}
}

// canPass tells whether retention can move the copy's start beyond next, and not beyond record.
func (c *cluster) canPass(ctx context.Context, p *pair, next, record int64, first kadm.ListedOffset) (bool, error) {
	// In a compacted topic, empty offsets stay until the record behind them goes.
	between := c.glance(&p.to, next, record)
	b, err := between.find(ctx, func(b batch.Batch) bool { return !p.compacted || b.IsControl() || hasRecordsFrom(b, next) })
	if b == nil {
		return false, err
	}

	offset, timestamp := firstFrom(b, next)
	if offset >= record {
		return false, nil
	}

	var expired, beyond bool
	var ageErr, sizeErr error
	if offset < first.Offset {
		// It may age with the records before it. No look-up shows those below the log's start.
		if expired = p.hasExpired(timestamp) || p.to.start > 0; !expired {
			expired, ageErr = c.followsExpired(ctx, p, next, first)
		}
	}
	if p.retentionBytes != noLimit {
		beyond, sizeErr = c.exceedsSize(ctx, p, b)
	}
	return expired || beyond, cmp.Or(ageErr, sizeErr)
}

// firstFrom returns the offset and timestamp of a batch's first record at next or later. Without one, they are the batch's own.
func firstFrom(b batch.Batch, next int64) (offset, timestamp int64) {
	offset, timestamp = max(b.BaseOffset(), next), b.MaxTimestamp()

	_ = batch.Iterate(b, func(r batch.Record) bool { // A consumer gets a damaged batch too.
		at := b.BaseOffset() + int64(r.OffsetDelta)
		if at >= next {
			offset, timestamp = at, r.Timestamp
		}
		return at < next
	})
	return offset, timestamp
}
