package index

import (
	"cmp"
	"context"
	"slices"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// A run that is made while a segment is away only notes that it lacks it. A read comes upon that by the gap
// in the offsets. Look-ups by time and walks over extents compare no offsets, so they ask for such segments.

// unlisted returns a partition's extents in the segments between two that a run lacks, as far as those are
// back. away is the error of one that is not.
func (r *Reader) unlisted(ctx context.Context, p *Partition, after, before format.SegmentID) (back []piece, away error) {
	c := &cursor{cat: r.catalog, m: p.Manifest, p: p.Ref, patience: r.o.Patience}
	back, away = c.missing(ctx, after, before)
	return slices.DeleteFunc(back, func(x piece) bool { return x.FirstOffset >= p.TieredEnd }), away
}

// maxUnlisted returns the first record with the largest timestamp, of best and of those at from or above
// in the segments that are back.
func (r *Reader) maxUnlisted(ctx context.Context, p *Partition, from int64, best Found) (Found, error) {
	back, away := r.unlisted(ctx, p, 0, afterAll)
	if away != nil && !isLost(away) {
		return best, away
	}

	for _, x := range back {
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

// searched is a stretch in which all that can be read from its log start up to end is too early.
type searched struct {
	Partition
	end int64
	// in is the segment that has end, and back and away are what unlisted tells of those before.
	in   format.SegmentID
	back []piece
	away error
}

// gapBefore returns why the record of a time may lie before the end of the last stretch, and from where on.
// Nothing tells the times of a segment that a run lacks. So its gap counts if no record lies between it and that end.
func (r *Reader) gapBefore(ctx context.Context, stretches []searched) (begin int64, why error) {
	if !slices.ContainsFunc(stretches, func(s searched) bool { return s.away != nil }) {
		return 0, nil
	}

	for _, s := range slices.Backward(stretches) {
		for s.end > s.LogStart {
			x, ok, err := r.extentBefore(ctx, &s.Partition, s.back, s.end)
			if err != nil {
				return s.LogStart, err
			}

			reached, records := s.LogStart, false
			if ok {
				reached, records, err = r.reachBelow(ctx, &x, s.end)
			} else {
				x = piece{}
			}
			if err != nil && !isLost(err) {
				return s.LogStart, err
			}

			if reached < s.end && s.away != nil {
				if more, away := r.unlisted(ctx, &s.Partition, x.Segment, s.in); away != nil || len(more) > 0 {
					begin, why = max(reached, s.LogStart), cmp.Or(away, s.away)
				}
			}
			if records || err != nil && x.MaxTimestamp >= 0 {
				return begin, why
			}
			s.end, s.in = x.FirstOffset, x.Segment
		}
	}
	return begin, why
}

// reachBelow returns how far an extent's batches below an offset reach, and whether they have records.
// Of one that cannot be read, only its beginning is known.
func (r *Reader) reachBelow(ctx context.Context, x *piece, offset int64) (reached int64, records bool, err error) {
	reached = x.FirstOffset
	err = r.each(ctx, x, x.FirstOffset, func(b batch.Batch) (bool, error) {
		if b.BaseOffset() < offset {
			reached = b.LastOffset() + 1
			records = records || !b.IsControl() && b.Count() > 0
		}
		return reached < offset, nil
	})
	return reached, records, err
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
	r    *Reader
	from int64
	fn   func(*Extent) bool
	last piece
}

// upTo calls fn with what lies between the last extent and x, which is the next that the cursor has listed.
// It returns false if fn does.
func (w *unlistedWalk) upTo(ctx context.Context, c *cursor, x piece) bool {
	defer func() { w.last = x }()
	if x.Segment == w.last.Segment || x.FirstOffset <= w.from {
		return true
	}

	back, away := c.missing(ctx, w.last.Segment, x.Segment)
	for len(back) > 1 && back[1].FirstOffset <= w.from {
		back = back[1:]
	}

	for _, b := range back {
		if b.FirstOffset >= x.FirstOffset {
			break
		}
		if !w.tellGap(ctx, b.FirstOffset, away) || !w.fn(b.extent()) {
			return false
		}
		w.last = b
	}
	return w.tellGap(ctx, x.FirstOffset, away)
}

// tellGap calls fn with a lost extent if a segment is away, unless the last extent is seen to reach an offset.
func (w *unlistedWalk) tellGap(ctx context.Context, offset int64, away error) bool {
	if away == nil {
		return true
	}

	gap := lostExtent()
	gap.FirstOffset = w.from
	if w.last.key != "" {
		reached, _, _ := w.r.reachBelow(ctx, &w.last, offset) // After an error, the gap may begin with that extent.
		gap.FirstOffset = max(w.from, reached)
	}
	return gap.FirstOffset >= offset || w.fn(gap)
}
