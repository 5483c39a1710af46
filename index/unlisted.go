package index

import (
	"context"
	"slices"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// A run that is made while a segment is away only notes that it lacks it. A read comes upon that by the gap
// in the offsets. Look-ups by time and walks over extents compare no offsets, so they ask for such segments.

// unlisted returns a partition's extents in the segments before one that a run lacks, as far as those are
// back. away is the error of one that is not.
func (r *Reader) unlisted(ctx context.Context, p *Partition, before format.SegmentID) (back []piece, away error) {
	c := &cursor{cat: r.catalog, m: p.Manifest, p: p.Ref, patience: r.o.Patience}
	back, away = c.missing(ctx, 0, before)
	return slices.DeleteFunc(back, func(x piece) bool { return x.FirstOffset >= p.TieredEnd }), away
}

// gapBefore returns where a gap begins that only markers part from an offset, and else that offset. Nothing
// tells the times of a segment that a run lacks. So it counts for a time if the last record before it is too early,
// and the first behind it is not.
func (r *Reader) gapBefore(ctx context.Context, p *Partition, back []piece, from, offset int64) (int64, error) {
	for at := offset; at > from; {
		x, ok, err := r.extentBefore(ctx, p, back, at)
		if err != nil || !ok {
			return from, err
		}

		end, records := x.FirstOffset, false
		err = r.each(ctx, &x, x.FirstOffset, func(b batch.Batch) (bool, error) {
			if b.BaseOffset() < at {
				end, records = b.LastOffset()+1, records || !b.IsControl()
			}
			return end < at, nil
		})

		switch {
		case isLost(err): // The directory has told that its records are too early.
			return offset, nil
		case err != nil:
			return 0, err
		case end < at:
			return max(end, from), nil
		case records:
			return offset, nil
		}
		at = x.FirstOffset
	}
	return offset, nil
}

// extentBefore returns the last extent that begins below an offset, of the listed ones and of those that are back.
func (r *Reader) extentBefore(ctx context.Context, p *Partition, back []piece, offset int64) (last piece, ok bool, _ error) {
	c, err := r.catalog.seek(ctx, p, offset-1, noMinTime, r.o.Patience)
	if err == nil {
		last, ok, err = c.nextBelow(ctx, offset)
	}

	for _, x := range back {
		if x.FirstOffset < offset && (!ok || x.FirstOffset > last.FirstOffset) {
			last, ok = x, true
		}
	}
	return last, ok, err
}

// unlistedWalk adds to a walk over extents what lies in the segments that a run lacks.
type unlistedWalk struct {
	gaps markers
	fn   func(*Extent) bool
}

// upTo calls fn with what lies between the last extent and x, which is the next that the cursor has listed.
// It returns false if fn does.
func (w *unlistedWalk) upTo(ctx context.Context, c *cursor, x piece) bool {
	defer func() { w.gaps.last = x }()
	if x.Segment == w.gaps.last.Segment || x.FirstOffset <= w.gaps.from {
		return true
	}

	back, away := c.missing(ctx, w.gaps.last.Segment, x.Segment)
	for len(back) > 1 && back[1].FirstOffset <= w.gaps.from {
		back = back[1:]
	}

	for _, b := range back {
		if b.FirstOffset >= x.FirstOffset {
			break
		}
		if !w.tellGap(ctx, b.FirstOffset, away) || !w.fn(b.extent()) {
			return false
		}
		w.gaps.last = b
	}
	return w.tellGap(ctx, x.FirstOffset, away)
}

// tellGap calls fn with a lost extent if a segment is away, unless the last extent is seen to reach an offset.
func (w *unlistedWalk) tellGap(ctx context.Context, offset int64, away error) bool {
	return w.gaps.reach(ctx, offset, away) == nil || w.fn(lostExtent())
}
