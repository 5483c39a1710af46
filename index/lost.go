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
	why = c.passed
	l := &cursor{cat: c.cat, m: c.m, p: format.LostSegments, minTime: noMinTime, floor: int64(after.Place()) + 1}
	if err := l.seekFence(ctx, l.floor); err != nil {
		return nil, err
	}
	for lost := 0; l.inRuns && lost < lostLooks; {
		x, ok, err := l.next(ctx)
		if err != nil {
			return nil, err
		}
		if why == nil {
			why = l.passed
		}
		if !ok || x.Segment >= before.Place() {
			break
		}
		if x.Segment <= after.Place() {
			continue
		}
		d, err := c.cat.directory(ctx, &format.SegmentRow{ID: x.Segment, Key: x.key, Size: x.seg.Size, FooterLen: x.seg.FooterLen}, c.patience)
		if err != nil {
			why = err
			lost++
			continue
		}
		for i, hi := d.Of(c.p); i < hi; i++ {
			back = append(back, d.piece(i))
		}
	}
	return back, why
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

// lostLooks bounds the segments that one read finds still lost. Those that are
// back are kept, so that the next read goes on behind them.
const lostLooks = 16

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
// there or not; TieredEnd if there is none. If a lost segment has left a gap right before that, it returns
// where the gap begins. passed tells that a lost part of the directory lies before it.
func (r *Reader) FirstSince(ctx context.Context, p Partition, ts int64) (offset int64, passed bool, err error) {
	offset = p.TieredEnd
	var stretches []searched
	err = p.eachStretch(ctx, &r.o, p.LogStart, func(s Partition) (bool, error) {
		c, err := r.catalog.seek(ctx, &s, s.LogStart, ts, 0)
		if err != nil {
			return false, err
		}
		x, _, err := c.nextBelow(ctx, s.TieredEnd)
		passed = passed || c.passed != nil
		if err != nil {
			return false, err
		}

		search := searched{Partition: s, end: x.FirstOffset, in: x.Segment}
		search.back, search.away = r.unlisted(ctx, &s, 0, x.Segment)
		if i := slices.IndexFunc(search.back, func(x piece) bool { return x.MaxTimestamp >= ts }); i >= 0 {
			search.end, search.in = search.back[i].FirstOffset, search.back[i].Segment
		}
		stretches = append(stretches, search)

		found := search.end < s.TieredEnd
		if found {
			offset = max(search.end, s.LogStart)
		}
		return !found, nil
	})

	if begin, why := r.gapBefore(ctx, stretches); why != nil {
		offset = begin
	}
	return offset, passed, err
}
