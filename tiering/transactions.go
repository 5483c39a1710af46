package tiering

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// carried is what a merged segment tells of the transactions of the partition that is
// being moved: each marker takes its entry along, out of the segment that it comes from.
// Sources are asked from the first transactional batch on: most partitions have none.
type carried struct {
	of      *held // the partition
	aborted []format.AbortedTransaction
	// latest is what the newest source with any says, which had the offset latestAt.
	latest   *format.Transactions
	latestAt int64
	upTo     int64 // the last offset that has been moved or dropped
}

// toldMost aborted transactions, of 32 bytes each, are remembered of all sources at once:
// where nearly everything was aborted, sources are asked again.
const toldMost = 1 << 20

// carry notes that out has taken the place of b, which came from x's segment.
func (m *moving) carry(ctx context.Context, x *want, b, out batch.Batch) error {
	c := &m.txns
	if c.of != x.h {
		if err := m.tell(ctx); err != nil {
			return err
		}
		*c = carried{of: x.h}
	}
	c.upTo = b.LastOffset()
	if x.h.clean != nil && b.IsTransactional() {
		x.h.clean.noteKept(b, out)
	}
	if !b.IsTransactional() && c.latest == nil {
		return nil
	}
	told, err := m.source(ctx, &x.entry)
	if err != nil || told == nil {
		return err
	}
	c.latest, c.latestAt = told, c.upTo
	if !b.IsControl() || out == nil || out.Count() == 0 {
		return nil
	}
	if a, ok := told.AbortedAt(b.BaseOffset()); ok {
		c.aborted = append(c.aborted, a)
	}
	return nil
}

// filter is what takes the place of b in a partition that is cleaned. A marker that aborts stays
// if the filter may have missed records of its transaction: they may come back.
func (m *moving) filter(ctx context.Context, x *want, b batch.Batch) (batch.Batch, error) {
	c := x.h.clean
	c.noteNext(b)
	out, err := c.Filter(b)
	if err != nil {
		return nil, fmt.Errorf("tiering: %s/%d: filter: %w", x.h.topic, x.h.key.Partition, err)
	}
	if c.wholeFrom == 0 || !b.IsControl() {
		return out, nil
	}
	told, err := m.source(ctx, &x.entry)
	if told != nil {
		if a, ok := told.AbortedAt(b.BaseOffset()); ok && a.FirstOffset < c.wholeFrom {
			return b, nil
		}
	}
	return out, err
}

// tell gives the segment that is being written what it is to tell of its partition.
func (m *moving) tell(ctx context.Context) error {
	c := &m.txns
	if m.holds == nil || c.of != m.holds || c.latest == nil {
		return nil
	}
	open, err := m.open(ctx)
	if err != nil {
		return err
	}
	if clean := c.of.clean; clean != nil && c.upTo < clean.UpTo && len(clean.unended) == 0 {
		// Only readers of what the filter has not seen still have to be led to a marker.
		open = slices.DeleteFunc(open, func(o format.OpenTransaction) bool { return o.FirstOffset >= max(clean.From, clean.wholeFrom) })
	}
	m.w.Transactions(c.aborted, open)
	c.aborted = nil
	return nil
}

// open lists what is open, or may be, behind what has been moved. The newest source may not know:
// one that was merged itself has gaps, and tells nothing at all if it has only plain records. So the
// segments that lie between are asked too; for one that cannot be, anything may be open.
func (m *moving) open(ctx context.Context) ([]format.OpenTransaction, error) {
	c := &m.txns
	open, last := c.latest.OpenAt(c.upTo), c.latest.Last
	if c.latestAt == c.upTo && c.upTo >= last {
		return open, nil
	}
	asked := map[format.SegmentID]bool{}
	err := m.s.each(c.of, func(e *entry) error {
		if e.FirstOffset <= c.latestAt || e.FirstOffset > max(c.upTo, last) || asked[e.Segment] {
			return nil
		}
		ahead := e.FirstOffset > c.upTo
		asked[e.Segment] = ahead
		if m.s.sources[e.Segment].stays {
			open = append(open, format.AnyTransaction())
			return nil
		}
		told, err := m.source(ctx, e)
		switch {
		case told == nil:
		case ahead:
			open = append(open, told.OpenAt(c.upTo)...)
		default: // it knows better than all before it
			open, last = told.OpenAt(c.upTo), told.Last
		}
		return err
	})
	slices.SortFunc(open, func(a, b format.OpenTransaction) int {
		return cmp.Or(cmp.Compare(a.ProducerID, b.ProducerID), cmp.Compare(a.FirstOffset, b.FirstOffset))
	})
	return slices.Compact(open), err
}

// source is what an entry's segment says of its partition's transactions; nil: nothing.
func (m *moving) source(ctx context.Context, e *entry) (*format.Transactions, error) {
	all, ok := m.tells[e.Segment]
	if !ok {
		var err error
		all, err = format.ReadTransactions(e.ref, func(at int64, p []byte, check func([]byte) error) error {
			return m.g.readData(ctx, e.ref.Name.Key(), at, p, check)
		})
		if err != nil {
			return nil, &sourceError{e.Segment, err}
		}
		for _, t := range all {
			m.told += len(t.Aborted)
		}
		if m.tells == nil || m.told > toldMost {
			m.told, m.tells = 0, map[format.SegmentID]map[format.PartitionRef]*format.Transactions{}
		}
		m.tells[e.Segment] = all
	}
	return all[e.Partition], nil
}
