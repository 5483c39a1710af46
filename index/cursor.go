package index

import (
	"context"
	"fmt"
	"sort"
	"time"

	"thermocline/tiering/format"
)

// piece is one extent with what is needed to read it.
type piece struct {
	format.Extent
	epoch int32
	seg   format.SegmentRef
	key   string
	// fromStore keeps the cache on the local disk from serving it.
	fromStore bool
	// slice tells that Length ends before the extent does, and maybe within a batch.
	slice bool
}

func (x *piece) end() uint32 { return x.Position + x.Length }

func (x *piece) object() objectKey { return objectKey{x.key, x.fromStore} }

// from returns the rest of a piece, from a batch with this position and base offset on.
func (x piece) from(position uint32, offset int64) piece {
	x.Length = x.end() - position
	x.Position, x.FirstOffset = position, offset
	return x
}

// place is where a verified batch begins in an object. A read that knows it needs none of the extent's bytes before.
type place struct {
	key      string
	position uint32
	offset   int64
}

// trim leaves out what a piece has before the place.
func (p *place) trim(x piece) piece {
	if x.Position < p.position && p.position < x.end() && x.key == p.key {
		return x.from(p.position, p.offset)
	}
	return x
}

// cursor walks a partition's extents in offset order: those in runs by fence
// and pages, then those of level 0. After seek it stands on the extent that may
// hold the offset: the last that begins at or below it, else the first above.
//
// It passes over what is lost, a page or a directory, and keeps the reason in
// passed: who needs every offset compares them and asks missing about a gap.
type cursor struct {
	cat *catalog
	m   *format.Manifest
	p   format.PartitionRef
	// minTime skips extents, and whole pages, whose own maximum is below it.
	minTime int64

	dirs []*directory
	// patience, unless 0, bounds the wait for a segment that a run lacks.
	patience time.Duration

	// In the runs: fence fi of block number bn, and the open pages below it.
	inRuns bool
	bn, fi int
	block  *format.FenceBlock
	path   [pathMax]node
	depth  int
	// In level 0: extents [i, hi) of dirs[d].
	d, i, hi int

	// floor is the offset that seek got while the cursor has not moved: entries
	// of pages are then chosen by it.
	floor   int64
	atFloor bool

	// resume is at or before the offset that seek got, if it is set.
	resume place

	// again comes before everything else.
	again  []piece
	passed error
	// skipped has the first offset and the greatest timestamp of each page that was passed over.
	skipped []format.Extent
}

// node is an open page and what is left of the partition in it.
type node struct {
	page  *format.Page
	i, hi int
}

// pathMax bounds the pages between a fence and an extent: each level of runs
// adds one at the most, and eight to the eleventh are more segments than a shard
// can have.
const pathMax = 12

const noMinTime = -1 << 63

// seekFence places the cursor on the last fence at or below offset, else on
// the partition's first; inRuns stays false when the runs have none at all.
func (c *cursor) seekFence(ctx context.Context, offset int64) error {
	blocks := c.m.Fence.Blocks
	// The last block whose first key is at or below (partition, offset).
	n := sort.Search(len(blocks), func(i int) bool {
		b := &blocks[i]
		return b.Partition > c.p || b.Partition == c.p && b.Offset > offset
	})
	if n > 0 {
		b, err := c.cat.fenceBlock(ctx, c.m, n-1)
		if err != nil {
			return err
		}
		lo, hi := b.Of(c.p)
		i := lo + sort.Search(hi-lo, func(k int) bool { return b.Fences[lo+k].FirstOffset > offset })
		switch {
		case i > lo:
			c.setFence(b, n-1, i-1)
			c.atFloor = true
			return nil
		case lo < hi:
			c.setFence(b, n-1, lo)
			return nil
		}
	}
	if n < len(blocks) && blocks[n].Partition == c.p {
		b, err := c.cat.fenceBlock(ctx, c.m, n)
		if err != nil {
			return err
		}
		c.setFence(b, n, 0)
	}
	return nil
}

func (c *cursor) setFence(b *format.FenceBlock, bn, fi int) {
	c.inRuns, c.block, c.bn, c.fi, c.depth = true, b, bn, fi, 0
}

// nextFence moves to the partition's next fence, or to level 0.
func (c *cursor) nextFence(ctx context.Context) error {
	c.atFloor, c.depth = false, 0
	if c.fi++; c.fi < len(c.block.Fences) {
		if c.block.Fences[c.fi].Partition == c.p {
			return nil
		}
	} else if n := c.bn + 1; n < len(c.m.Fence.Blocks) && c.m.Fence.Blocks[n].Partition == c.p {
		b, err := c.cat.fenceBlock(ctx, c.m, n)
		if err != nil {
			return err
		}
		c.setFence(b, n, 0)
		return nil
	}
	c.inRuns = false
	c.enterLevelZero(0)
	return nil
}

// enterLevelZero goes to the first directory from d on that has the partition.
func (c *cursor) enterLevelZero(d int) {
	for c.d = d; c.d < len(c.dirs); c.d++ {
		if err := c.dirs[c.d].unreadable; err != nil {
			c.passed = err
		} else if c.i, c.hi = c.dirs[c.d].Of(c.p); c.i < c.hi {
			return
		}
	}
}

// next returns the extent under the cursor and moves behind it; false at the end.
func (c *cursor) next(ctx context.Context) (piece, bool, error) {
	if len(c.again) > 0 {
		x := c.again[0]
		c.again = c.again[1:]
		return x, true, nil
	}
	for {
		if !c.inRuns {
			if c.d >= len(c.dirs) {
				return piece{}, false, nil
			}
			if c.i == c.hi {
				c.enterLevelZero(c.d + 1)
				continue
			}
			x := c.dirs[c.d].piece(c.i)
			if c.i++; x.MaxTimestamp >= c.minTime {
				return c.resume.trim(x), true, nil
			}
			continue
		}
		if n := c.top(); n != nil && n.i < n.hi && !n.page.Inner {
			x := pieceOf(n.page, n.i)
			if n.i++; x.MaxTimestamp >= c.minTime {
				return c.resume.trim(x), true, nil
			}
			continue
		}
		if err := c.step(ctx); err != nil {
			return piece{}, false, err
		}
	}
}

// top is the lowest open page; nil when the fence's own is not open.
func (c *cursor) top() *node {
	if c.depth == 0 {
		return nil
	}
	return &c.path[c.depth-1]
}

// step opens the page that comes next, or leaves one that is at its end.
func (c *cursor) step(ctx context.Context) error {
	n := c.top()
	switch {
	case n == nil:
		f := &c.block.Fences[c.fi]
		if f.MaxTimestamp < c.minTime {
			return c.nextFence(ctx)
		}
		run, err := c.fenceRun(f)
		if err != nil {
			return err
		}
		lost, err := c.open(ctx, run, f.Page, f.Extent())
		if lost {
			return c.nextFence(ctx)
		}
		return err
	case n.i == n.hi:
		if c.depth--; c.depth == 0 {
			return c.nextFence(ctx)
		}
	default:
		i := n.i
		n.i++
		if e := &n.page.Directory.Extents[i]; e.MaxTimestamp >= c.minTime {
			run, page := n.page.Child(i)
			_, err := c.open(ctx, run, page, *e)
			return err
		}
		c.atFloor = false
	}
	return nil
}

// fenceRun is the run that a fence names.
func (c *cursor) fenceRun(f *format.Fence) (format.SegmentRef, error) {
	row, ok := c.m.Run(f.Run)
	if !ok {
		return format.SegmentRef{}, fmt.Errorf("index: %s: a fence names run %d, which the manifest does not have: %w", c.m.Fence.Key, f.Run, format.ErrCorrupt)
	}
	return row.Ref()
}

// open loads a page of a run and goes down into it. A lost one is passed over.
func (c *cursor) open(ctx context.Context, run format.SegmentRef, page uint32, above format.Extent) (lost bool, err error) {
	key, first := run.Name.Key(), above.FirstOffset
	pg, err := c.cat.page(ctx, run, page)
	if err == nil {
		n := node{page: pg}
		n.i, n.hi = pg.Directory.Of(c.p)
		if n.i < n.hi && pg.Directory.Extents[n.i].FirstOffset == first && c.depth < pathMax {
			if c.atFloor {
				n.i, _, _ = pg.Directory.Floor(c.p, c.floor)
				c.atFloor = pg.Inner
			}
			c.path[c.depth] = n
			c.depth++
			return false, nil
		}
		err = c.cat.fail(key, int64(page)*format.PageLen, nil, fmt.Errorf("expected partition %d from offset %d: %w", c.p, first, format.ErrCorrupt))
	}
	c.atFloor = false
	if isLost(err) {
		c.passed, c.skipped = err, append(c.skipped, above)
		return true, nil
	}
	return false, err
}

// cheap tells whether the next step needs no GET.
func (c *cursor) cheap() bool {
	if !c.inRuns || len(c.again) > 0 {
		return true
	}
	for d := c.depth - 1; d >= 0; d-- {
		if n := &c.path[d]; n.i < n.hi {
			if !n.page.Inner {
				return true
			}
			run, page := n.page.Child(n.i)
			return c.cat.hasLeaf(run.Name.Key(), page)
		}
	}
	fi := c.fi
	if c.depth > 0 {
		fi++
	}
	if fi == len(c.block.Fences) {
		n := c.bn + 1
		return n == len(c.m.Fence.Blocks) || c.m.Fence.Blocks[n].Partition != c.p
	}
	f := &c.block.Fences[fi]
	if f.Partition != c.p {
		return true
	}
	run, ok := c.m.Run(f.Run)
	return ok && c.cat.hasLeaf(run.Key, f.Page)
}

// pieceOf is entry i of a page that is no inner one.
func pieceOf(p *format.Page, i int) piece {
	e := p.Directory.Extents[i]
	seg, _ := p.Segment(e.Segment) // ParsePage has seen that it is named
	return piece{Extent: e, epoch: p.Directory.Epoch(i), seg: seg, key: seg.Name.Key()}
}
