package index

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sort"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// OffsetForTime finds the first record, by offset, that has a timestamp of ts
// or later, at from or above. Markers are never found. It fails if that record may be in what is lost.
func (r *Reader) OffsetForTime(ctx context.Context, p Partition, from, ts int64) (f Found, ok bool, err error) {
	err = p.eachStretch(ctx, &r.o, from, func(s Partition) (_ bool, err error) {
		if s.LogStart = max(from, s.LogStart); s.LogStart >= s.TieredEnd {
			return true, nil
		}

		f, err = r.offsetForTime(ctx, &s, ts)
		ok = f.Offset < s.TieredEnd
		return !ok, err
	})

	if err != nil || !ok {
		return Found{}, false, err
	}
	return f, true, nil
}

// offsetForTime searches one stretch. If that has no such record, the offset is its TieredEnd.
func (r *Reader) offsetForTime(ctx context.Context, p *Partition, ts int64) (Found, error) {
	f, in, err := r.listedForTime(ctx, p, p.LogStart, ts)
	if err != nil {
		return f, err
	}

	lacking, err := r.lacking(ctx, p, in, ts)
	if err != nil {
		return f, err
	}

	for _, x := range lacking.back {
		if x.MaxTimestamp < ts {
			continue
		}

		earlier, ok, err := r.timeIn(ctx, &x, p.LogStart, ts)
		if err != nil {
			return f, err
		}
		if ok {
			_, why := r.firstGap(ctx, p, lacking, x.Segment)
			return earlier, why
		}
	}

	_, why := r.firstGap(ctx, p, lacking, in)
	return f, why
}

// listedForTime looks into the extents that the directory lists, and also returns the record's segment. If
// there is no such record, the offset is TieredEnd.
func (r *Reader) listedForTime(ctx context.Context, p *Partition, from, ts int64) (Found, format.SegmentID, error) {
	c, err := r.seekExactly(ctx, p, from, ts)
	if err != nil {
		return Found{}, 0, err
	}

	for {
		x, ok, err := c.nextBelow(ctx, p.TieredEnd)
		if err = cmp.Or(err, c.passed); err != nil || !ok {
			return Found{Offset: p.TieredEnd}, x.Segment, err
		}
		if f, ok, err := r.timeIn(ctx, &x, from, ts); err != nil || ok {
			return f, x.Segment, err
		}
	}
}

// timeIn finds the first record of a piece that has a timestamp of ts or later, at from or above.
func (r *Reader) timeIn(ctx context.Context, x *piece, from, ts int64) (f Found, found bool, err error) {
	err = r.each(ctx, x, from, func(b batch.Batch) (more bool, err error) {
		if b.IsControl() || b.MaxTimestamp() < ts {
			return true, nil
		}
		f.Epoch = b.LeaderEpoch()
		f.Offset, f.Timestamp, found, err = findFrom(b, from, ts)
		return !found, err
	})
	return f, found, err
}

// findFrom is batch.FindTime for records at or above from.
func findFrom(b batch.Batch, from, ts int64) (offset, timestamp int64, ok bool, err error) {
	if b.BaseOffset() >= from {
		return batch.FindTime(b, ts)
	}
	err = batch.Iterate(b, func(rec batch.Record) bool {
		o := b.BaseOffset() + int64(rec.OffsetDelta)
		if o >= from && rec.Timestamp >= ts {
			offset, timestamp, ok = o, rec.Timestamp, true
		}
		return !ok
	})
	return offset, timestamp, ok && err == nil, err
}

// MaxTimestamp finds the first record with the largest timestamp at from or
// above, of those that are not lost.
func (r *Reader) MaxTimestamp(ctx context.Context, p Partition, from int64) (Found, bool, error) {
	best := Found{Offset: -1, Timestamp: -1}
	err := p.eachStretch(ctx, &r.o, from, func(s Partition) (bool, error) {
		f, ok, err := r.maxTimestamp(ctx, s, from)
		if ok && f.Timestamp > best.Timestamp {
			best = f
		}
		if err == nil {
			best, err = r.maxUnlisted(ctx, &s, max(from, s.LogStart), best)
		}
		return true, err
	})
	if err != nil || best.Timestamp >= 0 {
		return best, err == nil, err
	}

	// No record has a timestamp, so all have the largest: -1.
	first, ok, err := r.OffsetForTime(ctx, p, from, -1)
	if ok || err != nil && !isLost(err) {
		return first, ok, err
	}
	return best, false, nil
}

func (r *Reader) maxTimestamp(ctx context.Context, p Partition, from int64) (Found, bool, error) {
	from = max(from, p.LogStart)
	best := Found{Offset: -1, Timestamp: -1}
	if from >= p.TieredEnd {
		return best, false, nil
	}
	// The extent that holds from may have its maximum below it: it is looked
	// into, and then the one with the largest maximum of all others, if that is
	// larger. Where an extent is lost, the next lower maximum has its turn.
	c, err := r.seekExactly(ctx, &p, from, noMinTime)
	if err != nil {
		return best, false, err
	}
	x, ok, err := c.next(ctx)
	if err != nil || !ok {
		return best, false, err
	}
	highest := x.MaxTimestamp
	looked := false
	for most := int64(math.MaxInt64); ; {
		rest := *c
		m := maximum{ts: -1}
		err := rest.eachMaximum(ctx, most, func(offset, ts int64) {
			if offset < p.TieredEnd && ts > m.ts {
				m = maximum{offset, ts}
			}
		})
		if err != nil {
			return best, false, err
		}
		if !looked && highest >= m.ts {
			looked = true
			if best, err = r.maxIn(ctx, &x, from); err != nil && !isLost(err) {
				return best, false, err
			}
		}
		if best.Timestamp >= m.ts {
			return best, best.Timestamp >= 0, nil
		}
		found, err := r.maxFrom(ctx, &p, m, from)
		if err != nil || found.Timestamp >= 0 {
			return found, err == nil, err
		}
		most = m.ts - 1
	}
}

// maximum is the largest own maximum of extents, and where to look for it.
type maximum struct{ offset, ts int64 }

// maxFrom finds the first record with the timestamp m.ts in the extents from
// m.offset on; none when those that have it are lost.
func (r *Reader) maxFrom(ctx context.Context, p *Partition, m maximum, from int64) (Found, error) {
	none := Found{Offset: -1, Timestamp: -1}
	c, err := r.seekExactly(ctx, p, m.offset, m.ts)
	if err != nil {
		return none, err
	}
	for {
		x, ok, err := c.next(ctx)
		if err != nil || !ok || x.FirstOffset >= p.TieredEnd {
			return none, err
		}
		if x.MaxTimestamp > m.ts {
			continue // lost, or it would have been the largest
		}
		if f, err := r.maxIn(ctx, &x, from); !isLost(err) {
			return f, err
		}
	}
}

// eachMaximum calls fn with the own maximum of each extent that follows, or,
// where a fence or an inner page tells it, of a page's worth of them. Only
// maxima up to a bound count: a page that has a higher one is opened.
func (c *cursor) eachMaximum(ctx context.Context, most int64, fn func(offset, ts int64)) error {
	for c.inRuns {
		n := c.top()
		switch {
		case n == nil:
			if f := &c.block.Fences[c.fi]; f.MaxTimestamp <= most {
				fn(f.FirstOffset, f.MaxTimestamp)
				if err := c.nextFence(ctx); err != nil {
					return err
				}
				continue
			}
		case n.i < n.hi:
			if e := &n.page.Directory.Extents[n.i]; !n.page.Inner || e.MaxTimestamp <= most {
				if e.MaxTimestamp <= most {
					fn(e.FirstOffset, e.MaxTimestamp)
				}
				n.i++
				continue
			}
		}
		if err := c.step(ctx); err != nil {
			return err
		}
	}
	for ; c.d < len(c.dirs); c.enterLevelZero(c.d + 1) {
		for ; c.i < c.hi; c.i++ {
			if e := &c.dirs[c.d].Extents[c.i]; e.MaxTimestamp <= most {
				fn(e.FirstOffset, e.MaxTimestamp)
			}
		}
	}
	return nil
}

// maxIn finds the first record with the largest timestamp of a piece, at from or above.
func (r *Reader) maxIn(ctx context.Context, x *piece, from int64) (Found, error) {
	best := Found{Offset: -1, Timestamp: -1}
	err := r.each(ctx, x, from, func(b batch.Batch) (bool, error) {
		if b.IsControl() || b.MaxTimestamp() <= best.Timestamp {
			return true, nil
		}
		err := batch.Iterate(b, func(rec batch.Record) bool {
			if o := b.BaseOffset() + int64(rec.OffsetDelta); o >= from && rec.Timestamp > best.Timestamp {
				best = Found{Offset: o, Timestamp: rec.Timestamp, Epoch: b.LeaderEpoch()}
			}
			return best.Timestamp < b.MaxTimestamp()
		})
		return true, err
	})
	return best, err
}

// EpochEnd answers OffsetForLeaderEpoch from what is in the store: the largest
// epoch not above the asked one, and the offset at which the next one begins
// (TieredEnd when none does in the store). ok is false when all epochs of
// records at LogStart or above are larger: none of those lies below end then.
func (r *Reader) EpochEnd(ctx context.Context, p Partition, epoch int32) (found int32, end int64, ok bool, err error) {
	end = p.TieredEnd
	for i := len(p.Loans); i >= p.stretchAt(p.LogStart) && !ok && err == nil; i-- {
		var s Partition
		if s, err = p.stretch(ctx, &r.o, i); err == nil {
			found, end, ok, err = r.epochEnd(ctx, s, epoch, end)
		}
	}
	return found, end, ok, err
}

// epochEnd looks into one stretch, behind which the log goes on at later: compaction may have left a gap.
func (r *Reader) epochEnd(ctx context.Context, p Partition, epoch int32, later int64) (found int32, end int64, ok bool, err error) {
	end = later
	if p.LogStart >= p.TieredEnd {
		return -1, end, false, nil
	}
	dirs, err := r.recent(ctx, &p, noMinTime)
	if err != nil {
		return -1, end, false, err
	}
	for d := len(dirs) - 1; d >= 0; d-- { // a lost one has no entries
		if found, ok = floorEpoch(&dirs[d].Directory, p.Ref, epoch, &end); ok {
			return found, end, end > p.LogStart, nil
		}
	}
	f, next, err := r.floorEpochFence(ctx, &p, epoch)
	if err != nil {
		return -1, end, false, err
	}
	if next != nil {
		end = min(end, next.FirstOffset)
	}
	if f == nil {
		return -1, end, false, nil
	}
	row, ok := p.Manifest.Run(f.Run)
	if !ok {
		return -1, end, false, fmt.Errorf("index: %s: a fence names run %d, which the manifest does not have: %w", p.Manifest.Fence.Key, f.Run, format.ErrCorrupt)
	}
	run, err := row.Ref()
	if err != nil {
		return -1, end, false, err
	}
	// Down to the extents. Of a page that is lost, what stands above it tells the
	// epoch that it begins with.
	found, ok = f.Epoch, true
	for number, inner := f.Page, true; inner; {
		pg, err := r.catalog.page(ctx, run, number)
		if isLost(err) {
			break
		}
		if err != nil {
			return -1, end, false, err
		}
		at := 0
		if at, ok = floorEpochAt(&pg.Directory, p.Ref, epoch, &end); !ok {
			return -1, end, false, nil
		}
		found = pg.Directory.Epoch(at)
		if inner = pg.Inner; inner {
			run, number = pg.Child(at)
		}
	}
	return found, end, end > p.LogStart, nil
}

// floorEpoch finds the last extent of a partition whose epoch is not above the
// asked one, and lowers end to where the next one begins.
func floorEpoch(d *format.Directory, ref format.PartitionRef, epoch int32, end *int64) (int32, bool) {
	i, ok := floorEpochAt(d, ref, epoch, end)
	if !ok {
		return -1, false
	}
	return d.Epoch(i), true
}

func floorEpochAt(d *format.Directory, ref format.PartitionRef, epoch int32, end *int64) (int, bool) {
	lo, hi := d.Of(ref)
	n := sort.Search(hi-lo, func(i int) bool { return d.Epoch(lo+i) > epoch })
	if n < hi-lo {
		*end = d.Extents[lo+n].FirstOffset
	}
	return lo + n - 1, n > 0
}

// floorEpochFence finds the partition's last fence whose first epoch is not
// above the asked one, and the fence that follows it. Epochs rise with offsets,
// so a partition of many fence blocks is searched by halves.
func (r *Reader) floorEpochFence(ctx context.Context, p *Partition, epoch int32) (f, next *format.Fence, err error) {
	blocks := p.Manifest.Fence.Blocks
	// Blocks [lo, hi) begin with the partition; the one before may end with it.
	lo := sort.Search(len(blocks), func(i int) bool { return blocks[i].Partition >= p.Ref })
	hi := lo + sort.Search(len(blocks)-lo, func(i int) bool { return blocks[lo+i].Partition > p.Ref })
	above := sort.Search(hi-lo, func(i int) bool {
		if err != nil {
			return true
		}
		var b *format.FenceBlock
		if b, err = r.catalog.fenceBlock(ctx, p.Manifest, lo+i); err != nil {
			return true
		}
		return b.Fences[0].Epoch > epoch
	})
	if err != nil {
		return nil, nil, err
	}
	if n := lo + above; n < hi {
		b, err := r.catalog.fenceBlock(ctx, p.Manifest, n)
		if err != nil {
			return nil, nil, err
		}
		next = &b.Fences[0]
	}
	if lo+above == 0 {
		return nil, next, nil
	}
	b, err := r.catalog.fenceBlock(ctx, p.Manifest, lo+above-1)
	if err != nil {
		return nil, nil, err
	}
	from, to := b.Of(p.Ref)
	n := sort.Search(to-from, func(i int) bool { return b.Fences[from+i].Epoch > epoch })
	if n < to-from {
		next = &b.Fences[from+n]
	}
	if n == 0 {
		return nil, next, nil
	}
	return &b.Fences[from+n-1], next, nil
}

// Retriable tells whether a later try of the same call may succeed.
func Retriable(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || isUnavailable(err)
}
