package index

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sort"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// Aborted lists the aborted transactions that overlap the offsets [from, to) and whose
// markers are in the store, by marker. A marker may lie in a later segment: Aborted goes
// on until it comes to one at whose end nothing is open that began below to. What lies in
// [from, to) must be readable; a lost segment that may have had a marker is an error.
func (r *Reader) Aborted(ctx context.Context, p Partition, from, to int64) ([]format.AbortedTransaction, error) {
	w := markers{r: r, from: from, to: to, settled: -1}
	err := p.eachStretch(ctx, &r.o, from, func(s Partition) (bool, error) {
		err := w.walk(ctx, &s)
		return w.open || s.TieredEnd < to, err
	})
	if err != nil {
		return nil, fmt.Errorf("index: aborted transactions: %w", err)
	}
	return Join(w.found, nil), nil // of a marker that has moved the old segment tells too
}

// walk goes through one stretch of the partition.
func (w *markers) walk(ctx context.Context, p *Partition) error {
	w.p, w.last = p, piece{}
	c, err := w.r.seek(ctx, p, w.from, noMinTime, 0)
	for more := true; more && err == nil; {
		var x piece
		if x, more, err = c.next(ctx); err != nil {
			break
		}
		if more = more && x.FirstOffset < p.TieredEnd; !more {
			x = piece{Extent: format.Extent{FirstOffset: p.TieredEnd, Segment: afterAll}}
		}
		if x.FirstOffset >= w.to && x.FirstOffset > w.settled && !w.open {
			break
		}
		if w.open && x.FirstOffset >= w.to && x.Segment != w.last.Segment {
			err = w.between(ctx, c, &x)
		}
		if err == nil && more {
			err = w.enter(ctx, x)
		}
	}
	return err
}

// Join returns the aborted transactions of both lists, by marker, each once: clients take
// one that is named twice for two.
func Join(a, b []format.AbortedTransaction) []format.AbortedTransaction {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(x, y format.AbortedTransaction) int {
		return cmp.Or(cmp.Compare(x.LastOffset, y.LastOffset), cmp.Compare(x.ProducerID, y.ProducerID), cmp.Compare(x.FirstOffset, y.FirstOffset))
	})
	return slices.CompactFunc(all, func(x, y format.AbortedTransaction) bool {
		return x.ProducerID == y.ProducerID && x.FirstOffset == y.FirstOffset
	})
}

// markers is a way through a partition's segments in search of the ends of transactions.
type markers struct {
	r        *Reader
	p        *Partition
	from, to int64
	found    []format.AbortedTransaction
	last     piece // the one before
	// settled is how far the segments seen so far reach; open tells whether something
	// that began below to goes on there.
	settled int64
	open    bool
}

// enter takes what the segment of the next piece tells.
func (w *markers) enter(ctx context.Context, x piece) error {
	known := x.key == w.last.key
	if w.last = x; known {
		return nil
	}
	all, err := w.r.transactions(ctx, x.seg)
	if err != nil {
		return err
	}
	t := all[w.p.Ref]
	if t == nil {
		return nil // nothing ends in it
	}
	first := sort.Search(len(t.Aborted), func(i int) bool { return t.Aborted[i].LastOffset >= w.from })
	for _, a := range t.Aborted[first:] {
		if a.FirstOffset < w.to {
			w.found = append(w.found, a)
		}
		if a.LastStableOffset >= w.to {
			break // what ends behind it begins at to or later
		}
	}
	if t.Last > w.settled {
		w.settled = t.Last
		w.open = slices.ContainsFunc(t.Open, func(o format.OpenTransaction) bool { return o.FirstOffset < w.to })
	}
	return nil
}

// between looks for what the directory has lost between the last piece and the next one:
// the end of what is open may be there.
func (w *markers) between(ctx context.Context, c *cursor, x *piece) error {
	back, why := c.missing(ctx, w.last.Segment, x.Segment)
	c.passed = nil
	for _, b := range back {
		if err := w.enter(ctx, b); err != nil {
			return err
		}
	}
	if why == nil || !isLost(why) {
		return why
	}
	// Most segments have nothing of a partition: only a gap tells that this one had.
	end := x.FirstOffset
	if w.last.key == "" { // the stretch begins
		end = w.p.LogStart
	} else if err := w.r.each(ctx, &w.last, 0, func(b batch.Batch) (bool, error) { end = b.LastOffset() + 1; return true, nil }); err != nil {
		return err
	}
	if end < x.FirstOffset {
		return why
	}
	return nil
}
