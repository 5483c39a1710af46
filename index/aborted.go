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
	c, err := w.r.catalog.seek(ctx, p, w.from, noMinTime, w.r.patienceFor(p))
	for more := true; more && err == nil; {
		var x piece
		if x, more, err = c.nextBelow(ctx, p.TieredEnd); err != nil {
			break
		}
		if err = w.between(ctx, c, &x); err != nil || !more || !w.needs(x.FirstOffset) {
			break
		}
		err = w.enter(ctx, x)
	}
	return err
}

// nextBelow is next for the extents below an offset; behind them stands an empty one that begins there.
func (c *cursor) nextBelow(ctx context.Context, end int64) (x piece, more bool, err error) {
	if x, more, err = c.next(ctx); more && x.FirstOffset < end {
		return x, true, nil
	}
	return piece{Extent: format.Extent{FirstOffset: end, Segment: afterAll}}, false, err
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

// AddAborted adds to d.Aborted, and shortens the answer where a consumer would misread it.
//
// Consumers are told only where an aborted transaction begins, and drop its producer's records
// until they see a marker that aborts. Some have none: a restore has given them up, or
// compaction has taken the marker out of a segment that stays and still tells of it. So the
// answer ends before that producer's next committed batch; it keeps one batch at least.
func (d *Data) AddAborted(more []format.AbortedTransaction) {
	if len(more) == 0 {
		return
	}
	d.Aborted = Join(d.Aborted, more)
	ahead, unmarked := d.Aborted, map[int64]bool{}
	bytes, next := 0, int64(0)
	for b := range d.batches {
		for ; len(ahead) > 0 && ahead[0].LastOffset < b.BaseOffset(); ahead = ahead[1:] {
			if bytes == 0 {
				d.Aborted = ahead[1:] // it is over where the answer begins
			} else {
				unmarked[ahead[0].ProducerID] = true
			}
		}
		if unmarked[b.ProducerID()] && committed(b, ahead) {
			d.shorten(bytes, next)
			return
		}
		if len(ahead) > 0 && aborts(b, ahead[0]) {
			ahead = ahead[1:]
		}
		bytes, next = bytes+b.Size(), b.LastOffset()+1
	}
}

// batches yields the answer's batches. Of those in files it has only the headers, but for markers.
func (d *Data) batches(yield func(batch.Batch) bool) {
	if d.InFiles() {
		for _, b := range d.files.batches {
			if !yield(b.head) {
				return
			}
		}
	}

	for _, piece := range d.Pieces {
		for b, rest, err := batch.Next(piece); err == nil; b, rest, err = batch.Next(rest) {
			if !yield(b) {
				return
			}
		}
	}
}

// shorten ends the answer behind a batch.
func (d *Data) shorten(bytes int, next int64) {
	d.Bytes, d.NextOffset = bytes, next
	d.Aborted = slices.DeleteFunc(d.Aborted, func(a format.AbortedTransaction) bool { return a.FirstOffset >= next })

	if d.InFiles() {
		d.files.batches = slices.DeleteFunc(d.files.batches, func(b fileBatch) bool { return b.head.BaseOffset() >= next })
	}

	for i, piece := range d.Pieces {
		if bytes <= len(piece) {
			d.Pieces = append(d.Pieces[:i], piece[:bytes])
			return
		}
		bytes -= len(piece)
	}
}

// halve drops the later half of the answer's batches. It returns false if there is only one.
func (d *Data) halve() bool {
	all := slices.Collect(d.batches)
	kept := all[:len(all)/2]
	if len(kept) == 0 {
		return false
	}

	bytes := 0
	for _, b := range kept {
		bytes += b.Size()
	}
	d.shorten(bytes, kept[len(kept)-1].LastOffset()+1)
	return true
}

// committed tells whether b has records of a transaction that is none of the aborted ones,
// which end with b or later.
func committed(b batch.Batch, aborted []format.AbortedTransaction) bool {
	return b.IsTransactional() && !b.IsControl() && !slices.ContainsFunc(aborted, func(a format.AbortedTransaction) bool {
		return a.ProducerID == b.ProducerID() && a.FirstOffset <= b.BaseOffset()
	})
}

// aborts tells whether b is the marker that aborts a.
func aborts(b batch.Batch, a format.AbortedTransaction) bool {
	if b.BaseOffset() != a.LastOffset || b.ProducerID() != a.ProducerID {
		return false
	}
	commit, ends := b.EndsTransaction()
	return ends && !commit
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

// needs tells whether what lies at an offset, behind all that was seen, may have a marker that is sought.
func (w *markers) needs(offset int64) bool {
	return offset < w.to || offset <= w.settled || w.open
}

// enter takes what the segment of the next piece tells.
func (w *markers) enter(ctx context.Context, x piece) error {
	known := x.key == w.last.key
	if w.last = x; known {
		return nil
	}
	all, err := w.r.catalog.transactions(ctx, x.seg)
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

// between looks for what the directory has lost between the last piece and x. It takes what the
// segments tell that are back, and fails if one that is needed is not.
func (w *markers) between(ctx context.Context, c *cursor, x *piece) error {
	// Nothing is merged across a segment that a run lacks, so such a one lies behind settled.
	unseen := max(w.from, w.p.LogStart, w.settled+1)
	if c.passed == nil && (x.Segment == w.last.Segment || unseen >= x.FirstOffset || !w.needs(unseen)) {
		return nil
	}
	back, why := c.missing(ctx, w.last.Segment, x.Segment)
	c.passed = nil
	for _, b := range back {
		if err := w.reach(ctx, b.FirstOffset, why); err != nil {
			return err
		}
		if !w.needs(b.FirstOffset) {
			return nil
		}
		if err := w.enter(ctx, b); err != nil {
			return err
		}
	}
	return w.reach(ctx, x.FirstOffset, why)
}

// reach returns lost, the error of an object between the last piece and an offset, if that may
// hide what is needed. Most segments have nothing of a partition: only a gap tells that this one had.
func (w *markers) reach(ctx context.Context, offset int64, lost error) error {
	end := max(w.from, w.p.LogStart)
	if lost == nil || end >= offset {
		return nil
	}
	if w.last.key != "" { // else the stretch begins
		if err := w.r.each(ctx, &w.last, end, func(b batch.Batch) (bool, error) { end = b.LastOffset() + 1; return true, nil }); err != nil {
			return err
		}
	}
	if end < offset && w.needs(end) {
		return lost
	}
	return nil
}
