package index

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"thermocline/index/internal/disk"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// catalog has what tells where data lies: directories, fences and pages, each loaded once
// and kept while there is room. Cursors walk it.
type catalog struct {
	*scope
	link         *link
	dirs, blocks *cache
	disk         *disk.Cache // nil if there is none
}

// Kinds of index parts, for cache keys.
const (
	kindDirectory uint8 = iota
	kindFence
	kindPage
	kindTransactions
)

// directory is a level-0 segment's, as it is kept.
type directory struct {
	format.Directory
	ref format.SegmentRef
	key string
	// unreadable is why the object cannot be read: it is missing, damaged, or does
	// not come. Such a directory is never kept.
	unreadable error
}

func parseDirectory(row *format.SegmentRow, tail []byte) (*directory, int64, error) {
	seg, err := format.ParseSegment(tail, row.Size)
	if err != nil {
		return nil, 0, err
	}
	ref, err := row.Ref()
	if err != nil {
		return nil, 0, err
	}
	d := &directory{Directory: seg.Directory, ref: ref, key: row.Key}
	for i := range d.Extents {
		d.Extents[i].Segment = row.ID
	}
	return d, int64(len(d.Extents))*format.ExtentLen + int64(len(d.Epochs))*8 + 256, nil
}

// piece is entry i of the directory.
func (d *directory) piece(i int) piece {
	return piece{Extent: d.Extents[i], epoch: d.Epoch(i), seg: d.ref, key: d.key}
}

// levelZero returns the directories of the segments that are in no run, oldest
// first. In the place of a missing or damaged one it says what is wrong; with
// patience also in the place of one that has been loading for longer, or that the store refuses.
func (cat *catalog) levelZero(ctx context.Context, m *format.Manifest, patience time.Duration) ([]*directory, error) {
	rows := m.LevelZero()
	out := make([]*directory, len(rows))
	missing := 0
	for i := range rows {
		if v, ok := cat.dirs.peek(cacheKey{object: rows[i].Key}); ok {
			out[i] = v.(*directory)
		} else {
			missing++
		}
	}
	if missing == 0 {
		return out, nil
	}
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(indexLoads)
	for i := range rows {
		if out[i] != nil {
			continue
		}
		g.Go(func() error {
			d, err := cat.directory(gctx, &rows[i], patience)
			if isLost(err) || patience > 0 && withheld(err) {
				d, err = &directory{key: rows[i].Key, unreadable: err}, nil
			}
			out[i] = d
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return out, nil
}

// isLost tells whether an object is missing or damaged, which no later try mends.
func isLost(err error) bool {
	return !Retriable(err) && (errors.Is(err, object.ErrNotFound) || damaged(err))
}

func damaged(err error) bool {
	return errors.Is(err, format.ErrCorrupt) || errors.Is(err, object.ErrCorrupt)
}

func (cat *catalog) directory(ctx context.Context, row *format.SegmentRow, patience time.Duration) (*directory, error) {
	v, err := cat.dirs.getWithin(ctx, cacheKey{object: row.Key}, patience, func(ctx context.Context) (any, int64, error) {
		var d *directory
		var size int64
		tail := make([]byte, row.FooterLen)
		err := cat.link.get(ctx, row.Key, row.Size-int64(row.FooterLen), tail, func(p []byte) (err error) {
			d, size, err = parseDirectory(row, p)
			return err
		})
		return d, size, err
	})
	if err != nil {
		return nil, err
	}
	return v.(*directory), nil
}

// fenceBlock returns one block of the manifest's fence object.
func (cat *catalog) fenceBlock(ctx context.Context, m *format.Manifest, n int) (*format.FenceBlock, error) {
	v, err := cat.blocks.get(ctx, cacheKey{m.Fence.Key, kindFence, uint32(n)}, func(ctx context.Context) (any, int64, error) {
		var b *format.FenceBlock
		err := cat.link.get(ctx, m.Fence.Key, int64(n)*format.PageLen, make([]byte, format.PageLen), func(p []byte) (err error) {
			if b, err = format.ParseFenceBlock(p); err == nil && (b.Shard != m.Shard || int(b.Number) != n) {
				err = fmt.Errorf("expected fence block %d of shard %d, found %d of %d: %w", n, m.Shard, b.Number, b.Shard, format.ErrCorrupt)
			}
			return err
		})
		if isLost(err) {
			derived, deriveErr := cat.deriveFenceBlock(ctx, m, n)
			mayPass := deriveErr != nil && (ctx.Err() != nil || Retriable(deriveErr))
			if derived != nil || mayPass {
				b, err = derived, deriveErr
			}
		}
		return b, format.PageLen, err
	})
	if err != nil {
		return nil, err
	}
	return v.(*format.FenceBlock), nil
}

// page returns a page of a run.
func (cat *catalog) page(ctx context.Context, run format.SegmentRef, number uint32) (*format.Page, error) {
	v, err := cat.blocks.get(ctx, cacheKey{run.Name.Key(), kindPage, number}, func(ctx context.Context) (any, int64, error) {
		pg, err := cat.loadEitherPage(ctx, run.Name, number)
		return pg, format.PageLen + format.PageLen/2, err
	})
	if err != nil {
		return nil, err
	}
	return v.(*format.Page), nil
}

// loadEitherPage reads a page from a run, or else from its second copy.
func (cat *catalog) loadEitherPage(ctx context.Context, run format.Name, number uint32) (*format.Page, error) {
	pg, err := cat.loadPage(ctx, run, number)
	if !isLost(err) {
		return pg, err
	}

	if twin, twinErr := cat.loadPage(ctx, run.Twin(), number); !isLost(twinErr) {
		return twin, twinErr
	}
	return nil, err
}

// loadPage reads a page from one of the two copies of a run.
func (cat *catalog) loadPage(ctx context.Context, run format.Name, number uint32) (pg *format.Page, err error) {
	err = cat.link.get(ctx, run.Key(), int64(number)*format.PageLen, make([]byte, format.PageLen), func(p []byte) (err error) {
		if pg, err = format.ParsePage(p); err == nil && (uint64(pg.Run) != run.Number || pg.Number != number) {
			err = fmt.Errorf("expected page %d of run %d, found %d of %d: %w", number, run.Number, pg.Number, pg.Run, format.ErrCorrupt)
		}
		return err
	})
	return pg, err
}

// transactions returns what a segment tells of its partitions' transactions: mostly one
// GET when cold. Partitions that have none are not in it.
func (cat *catalog) transactions(ctx context.Context, seg format.SegmentRef) (map[format.PartitionRef]*format.Transactions, error) {
	key := seg.Name.Key()
	v, err := cat.blocks.get(ctx, cacheKey{key, kindTransactions, 0}, func(ctx context.Context) (any, int64, error) {
		all, err := format.ReadTransactions(seg, func(at int64, p []byte, check func([]byte) error) error { return cat.read(ctx, key, at, p, check) })
		size := int64(256)
		for _, t := range all {
			size += 128 + int64(len(t.Aborted))*32 + int64(len(t.Open))*16
		}
		return all, size, err
	})
	if err != nil {
		return nil, err
	}
	return v.(map[format.PartitionRef]*format.Transactions), nil
}

// seek places a cursor. Who compares offsets may be impatient: a directory that
// has been loading for longer than that is passed over.
func (cat *catalog) seek(ctx context.Context, p *Partition, offset, minTime int64, patience time.Duration) (*cursor, error) {
	dirs, err := cat.levelZero(ctx, p.Manifest, patience)
	if err != nil {
		return nil, err
	}
	return cat.seekAmong(ctx, p, dirs, offset, minTime)
}

// seekAmong places a cursor that has these directories of level 0.
func (cat *catalog) seekAmong(ctx context.Context, p *Partition, dirs []*directory, offset, minTime int64) (*cursor, error) {
	c := &cursor{cat: cat, m: p.Manifest, p: p.Ref, minTime: minTime, floor: offset, dirs: dirs}
	for d := len(c.dirs) - 1; d >= 0; d-- {
		if c.dirs[d].unreadable != nil {
			continue // if the offset is in there, a gap tells
		}
		if i, below, ok := c.dirs[d].Floor(c.p, offset); ok && !below {
			c.d, c.i = d, i
			_, c.hi = c.dirs[d].Of(c.p)
			return c, nil
		}
	}
	if err := c.seekFence(ctx, offset); err != nil {
		return nil, err
	}
	if !c.inRuns {
		c.enterLevelZero(0)
	}
	return c, nil
}

// hasLeaf tells whether a page with extents is cached.
func (cat *catalog) hasLeaf(key string, page uint32) bool {
	v, ok := cat.blocks.peek(cacheKey{key, kindPage, page})
	return ok && !v.(*format.Page).Inner
}
