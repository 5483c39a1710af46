package index

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"thermocline/tiering/format"
)

// missing explains why a partition has no extent between two segments (first
// and last excluded): by an error that names a lost object, or by none when no
// object is missing there. Segments that were lost when the directory was built
// are looked at again, and the extents of those that are back are returned.
func (c *cursor) missing(ctx context.Context, after, before format.SegmentID) (back []piece, why error) {
	lacking, err := c.lacking(ctx, after, before, noMinTime)
	if err != nil {
		return nil, err
	}
	if n := len(lacking.away); n > 0 {
		return lacking.back, lacking.away[n-1].err
	}
	return lacking.back, c.passed
}

// errUnlisted: a segment is back that was lost when its run was made.
var errUnlisted = errors.New("index: the directory lacks a segment")

// Listed fails unless the directory lists all that a partition without loans has from its log start on.
// Without Partition.Unlisted, EachExtent does not tell of a segment that its run lacks, be that back or not.
func (r *Reader) Listed(ctx context.Context, p Partition) error {
	w := markers{r: r, p: &p, to: p.TieredEnd}
	c, err := r.catalog.seek(ctx, &p, p.LogStart, noMinTime, 0)
	for more := true; more && err == nil; {
		var x piece
		if x, more, err = c.nextBelow(ctx, p.TieredEnd); err == nil && (x.Segment != w.last.Segment || c.passed != nil) {
			back, why := c.missing(ctx, w.last.Segment, x.Segment)
			if c.passed = nil; len(back) > 0 {
				why = errUnlisted
			}
			err = w.reach(ctx, x.FirstOffset, why)
		}
		w.last = x
	}
	return err
}

// hole is the error for an offset that no segment has, though none is lost:
// offsets in the store have no gaps.
func (p *Partition) hole(offset int64) error {
	return fmt.Errorf("index: shard %d, partition %d: no segment of the directory has offset %d: %w", p.Manifest.Shard, p.Ref, offset, format.ErrCorrupt)
}

// afterAll is above every segment.
const afterAll = format.SegmentID(math.MaxUint32)

// Key is that of the extent's object, below the cluster's prefix.
func (x *Extent) Key() string { return x.piece.key }

// FirstSince returns where the first extent begins that has a timestamp of ts or later, be its data
// there or not; TieredEnd if there is none. If a lost segment before that may have such a record, it returns
// where its gap begins. passed tells that a lost part of the directory lies before it.
func (r *Reader) FirstSince(ctx context.Context, p Partition, ts int64) (offset int64, passed bool, err error) {
	offset = p.TieredEnd
	err = p.eachStretch(ctx, &r.o, p.LogStart, func(s Partition) (bool, error) {
		c, err := r.seekExactly(ctx, &s, s.LogStart, ts)
		if err != nil {
			return false, err
		}
		x, _, err := c.nextBelow(ctx, s.TieredEnd)
		passed = passed || c.passed != nil
		if err != nil {
			return false, err
		}

		lacking, err := r.lacking(ctx, &s, x.Segment, ts)
		if err != nil {
			return false, err
		}
		if i := slices.IndexFunc(lacking.back, func(x piece) bool { return x.MaxTimestamp >= ts }); i >= 0 {
			x = lacking.back[i]
		}

		begin := x.FirstOffset
		if gap, why := r.firstGap(ctx, &s, lacking, x.Segment); why != nil {
			begin = min(begin, gap)
		}

		found := begin < s.TieredEnd
		if found {
			offset = max(begin, s.LogStart)
		}
		return !found, nil
	})
	return offset, passed, err
}
