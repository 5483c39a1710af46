package index

import (
	"context"
	"slices"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// A run that is made while a segment is away only notes that it lacks it, and its greatest timestamp. A read
// comes upon that by the gap in the offsets. Look-ups by time and walks over extents compare no offsets, so
// they ask for such segments.

// lostLooks bounds the segments that one read finds still lost. Those that are
// back are kept, so that the next read goes on behind them.
const lostLooks = 16

// lacking is what a partition may have in segments that a run lacks.
type lacking struct {
	// back are its extents in those that can be read now.
	back []piece
	away []awaySegment
}

// awaySegment cannot be read. A page that would name such segments counts as the first of them.
type awaySegment struct {
	id  format.SegmentID
	err error
}

// lacking asks for the segments between two that a run lacks, unless all their records are before a time.
func (c *cursor) lacking(ctx context.Context, after, before format.SegmentID, since int64) (found lacking, _ error) {
	// A negative timestamp says nothing.
	tooEarly := func(x *format.Extent) bool { return 0 <= x.MaxTimestamp && x.MaxTimestamp < since }

	l := &cursor{cat: c.cat, m: c.m, p: format.LostSegments, minTime: noMinTime, floor: int64(after.Place()) + 1}
	if err := l.seekFence(ctx, l.floor); err != nil {
		return lacking{}, err
	}

	var failed error
	for failures := 0; l.inRuns; {
		x, ok, err := l.next(ctx)
		if err != nil {
			return lacking{}, err
		}

		for _, page := range l.skipped {
			if !tooEarly(&page) {
				found.away = append(found.away, awaySegment{format.SegmentID(page.FirstOffset), l.passed})
			}
		}
		l.skipped = nil

		if !ok || x.Segment >= before.Place() {
			break
		}
		if x.Segment <= after.Place() || tooEarly(&x.Extent) {
			continue
		}

		if failures < lostLooks {
			row := format.SegmentRow{ID: x.Segment, Key: x.key, Size: x.seg.Size, FooterLen: x.seg.FooterLen}
			d, err := c.cat.directory(ctx, &row, c.patience)
			if err == nil {
				for i, hi := d.Of(c.p); i < hi; i++ {
					found.back = append(found.back, d.piece(i))
				}
				continue
			}
			failed = err
			failures++
		}
		found.away = append(found.away, awaySegment{x.Segment, failed})
	}
	return found, nil
}

// lacking returns what a partition may have from a time on in the segments before one.
func (r *Reader) lacking(ctx context.Context, p *Partition, before format.SegmentID, since int64) (lacking, error) {
	c := &cursor{cat: r.catalog, m: p.Manifest, p: p.Ref, patience: r.patienceFor(p)}
	found, err := c.lacking(ctx, 0, before, since)
	found.back = slices.DeleteFunc(found.back, func(x piece) bool { return x.FirstOffset >= p.TieredEnd })
	return found, err
}

// maxUnlisted returns the first record with the largest timestamp, of best and of those at from or above
// in the segments that are back.
func (r *Reader) maxUnlisted(ctx context.Context, p *Partition, from int64, best Found) (Found, error) {
	lacking, err := r.lacking(ctx, p, afterAll, best.Timestamp)
	if err != nil {
		return best, err
	}

	for _, x := range lacking.back {
		if x.MaxTimestamp < best.Timestamp {
			continue
		}

		f, err := r.maxIn(ctx, &x, from)
		if err != nil && !isLost(err) {
			return best, err
		}
		if f.Timestamp > best.Timestamp || f.Timestamp == best.Timestamp && f.Offset < best.Offset {
			best = f
		}
	}
	return best, nil
}

// firstGap returns where the first gap begins that a segment before another has left in a partition, and why
// that segment cannot be read. The error is nil if the partition has nothing in those that are away.
func (r *Reader) firstGap(ctx context.Context, p *Partition, l lacking, before format.SegmentID) (begin int64, why error) {
	for _, away := range l.away {
		if away.id >= before.Place() {
			break
		}

		last, next, err := r.around(ctx, p, l.back, away.id)
		if err != nil {
			return p.LogStart, err
		}

		begin = p.LogStart
		if last.key != "" {
			reached, _ := r.reachBelow(ctx, &last, next) // After an error, the gap may begin with that extent.
			begin = max(begin, reached)
		}
		if begin < next {
			return begin, away.err
		}
	}
	return 0, nil
}

// around bisects for a partition's last extent before a lacking segment, which may be empty, and for the
// offset at which it goes on behind that. Merges move nothing from one side of such a segment to the other.
func (r *Reader) around(ctx context.Context, p *Partition, back []piece, segment format.SegmentID) (last piece, next int64, _ error) {
	next = p.TieredEnd
	for from := p.LogStart; from < next; {
		middle := from + (next-from)/2
		x, err := r.extentBefore(ctx, p, back, middle+1)
		if err != nil {
			return piece{}, 0, err
		}

		if x.Segment.Place() > segment {
			next = middle
		} else {
			last, from = x, middle+1
		}
	}
	return last, next, nil
}

// reachBelow returns how far an extent's batches below an offset reach. Of one that cannot be read, only
// its beginning is known.
func (r *Reader) reachBelow(ctx context.Context, x *piece, offset int64) (reached int64, err error) {
	reached = x.FirstOffset
	err = r.each(ctx, x, x.FirstOffset, func(b batch.Batch) (bool, error) {
		if b.BaseOffset() < offset {
			reached = b.LastOffset() + 1
		}
		return reached < offset, nil
	})
	return reached, err
}

// extentBefore returns the last extent that begins below an offset, of the listed ones and of those that are
// back. It is empty if there is none.
func (r *Reader) extentBefore(ctx context.Context, p *Partition, back []piece, offset int64) (piece, error) {
	c, err := r.catalog.seek(ctx, p, offset-1, noMinTime, r.patienceFor(p))
	if err != nil {
		return piece{}, err
	}

	last, ok, err := c.nextBelow(ctx, offset)
	if !ok {
		last = piece{}
	}

	for _, x := range back {
		if x.FirstOffset < offset && x.FirstOffset >= last.FirstOffset {
			last = x
		}
	}
	return last, err
}

// unlistedWalk adds to a walk over extents what lies in the segments that a run lacks.
type unlistedWalk struct {
	r    *Reader
	from int64
	fn   func(*Extent) bool
	last piece
}

// upTo calls fn with what lies between the last extent and x, which is the next that the cursor has listed.
// It returns false if fn does.
func (w *unlistedWalk) upTo(ctx context.Context, c *cursor, x piece) (bool, error) {
	defer func() { w.last = x }()
	if x.Segment == w.last.Segment || x.FirstOffset <= w.from {
		return true, nil
	}

	lacking, err := c.lacking(ctx, w.last.Segment, x.Segment, noMinTime)
	if isLost(err) { // Nothing tells which segments the runs lack.
		lacking.away = []awaySegment{{err: err}}
	} else if err != nil {
		return false, err
	}

	back := lacking.back
	for len(back) > 1 && back[1].FirstOffset <= w.from {
		back = back[1:]
	}

	for _, b := range back {
		if b.FirstOffset >= x.FirstOffset {
			break
		}
		if !w.tellGap(ctx, b.FirstOffset, lacking.away) || !w.fn(b.extent()) {
			return false, nil
		}
		w.last = b
	}
	return w.tellGap(ctx, x.FirstOffset, lacking.away), nil
}

// tellGap calls fn with a lost extent if a segment is away, unless the last extent is seen to reach an offset.
func (w *unlistedWalk) tellGap(ctx context.Context, offset int64, away []awaySegment) bool {
	if len(away) == 0 {
		return true
	}

	gap := lostExtent()
	gap.FirstOffset = w.from
	if w.last.key != "" {
		reached, _ := w.r.reachBelow(ctx, &w.last, offset) // After an error, the gap may begin with that extent.
		gap.FirstOffset = max(w.from, reached)
	}

	for _, segment := range away {
		if !isLost(segment.err) {
			gap.Withheld = segment.err
		}
	}
	return gap.FirstOffset >= offset || w.fn(gap)
}
