package tiering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"thermocline/tiering/format"
)

// entry is one directory entry on its way into a run.
type entry struct {
	format.Extent
	epoch int32
	ref   format.SegmentRef
}

func (e *entry) compare(o *entry) int {
	return cmp.Or(cmp.Compare(e.Partition, o.Partition), cmp.Compare(e.FirstOffset, o.FirstOffset))
}

// entries yields directory entries by partition and offset; io.EOF ends.
type entries func() (entry, error)

// merged yields the entries of several inputs in order.
func merged(inputs []entries) entries {
	var heads []entry
	var live []entries
	begun, last := false, -1 // the input whose entry was returned last
	next := func(i int) error {
		e, err := live[i]()
		if errors.Is(err, io.EOF) {
			heads, live = slices.Delete(heads, i, i+1), slices.Delete(live, i, i+1)
			return nil
		}
		heads[i] = e
		return err
	}
	return func() (entry, error) {
		if !begun {
			begun, live, heads = true, slices.Clone(inputs), make([]entry, len(inputs))
			for i := len(live) - 1; i >= 0; i-- {
				if err := next(i); err != nil {
					return entry{}, err
				}
			}
		} else if last >= 0 {
			i := last
			last = -1
			if err := next(i); err != nil {
				return entry{}, err
			}
		}
		if len(live) == 0 {
			return entry{}, io.EOF
		}
		last = 0
		for i := 1; i < len(heads); i++ {
			if a, b := &heads[i], &heads[last]; a.Partition < b.Partition || a.Partition == b.Partition && a.FirstOffset < b.FirstOffset {
				last = i
			}
		}
		return heads[last], nil
	}
}

func (b *runBuilder) inputs(ctx context.Context, j job) ([]entries, error) {
	var out []entries
	var failed error
	var doubtful []string
	for i := range j.segments {
		in, err := b.segmentEntries(ctx, &j.segments[i])
		if err != nil {
			failed, doubtful = err, append(doubtful, j.segments[i].Key)
			continue
		}
		out = append(out, in)
	}
	if failed != nil {
		for _, key := range doubtful {
			b.doubt(ctx, key)
		}
		return nil, failed
	}
	for i := range j.runs {
		out = append(out, b.withLostTimes(ctx, &j.runs[i], b.runEntries(ctx, &j.runs[i])))
	}
	if j.moved != nil {
		out = []entries{without(out[0], j.moved.s.gone), listed(j.moved.entries)}
	}
	return out, nil
}

// without leaves out the entries that gone names.
func without(in entries, gone func(*entry) bool) entries {
	return func() (entry, error) {
		for {
			if e, err := in(); err != nil || !gone(&e) {
				return e, err
			}
		}
	}
}

func listed(list []entry) entries {
	return func() (entry, error) {
		if len(list) == 0 {
			return entry{}, io.EOF
		}
		e := list[0]
		list = list[1:]
		return e, nil
	}
}

func (b *runBuilder) segmentEntries(ctx context.Context, row *format.SegmentRow) (entries, error) {
	ref, err := row.Ref()
	if err != nil {
		return nil, err
	}
	tail := make([]byte, row.FooterLen)
	err = b.readPieces(ctx, row.Key, row.Size-int64(row.FooterLen), tail)
	var seg *format.Segment
	if err == nil {
		if seg, err = format.ParseSegment(tail, row.Size); err != nil {
			err = b.lost.judge(row.Key, fmt.Errorf("tiering: %s: %w", row.Key, err))
		}
	}
	if errors.Is(err, errLost) || err != nil && b.lost.has(row.Key) {
		b.o.Logger.Warn("tiering: a segment is missing, and is left out of the directory", "shard", b.o.Shard, "object", row.Key, "error", err)
		lost := format.Directory{Extents: []format.Extent{lostEntry(row)}, Epochs: []format.EpochRun{{}}}
		return directoryEntries(&lost, func(*format.Extent) (format.SegmentRef, bool) { return ref, true }), nil
	}
	if err != nil {
		return nil, err
	}
	b.lost.found(row.Key)
	return directoryEntries(&seg.Directory, func(e *format.Extent) (format.SegmentRef, bool) {
		e.Segment = row.ID
		return ref, true
	}), nil
}

// directoryEntries yields the entries of one directory; complete finds the
// segment of each.
func directoryEntries(d *format.Directory, complete func(*format.Extent) (format.SegmentRef, bool)) entries {
	i := 0
	return func() (entry, error) {
		if i == len(d.Extents) {
			return entry{}, io.EOF
		}
		e := entry{Extent: d.Extents[i], epoch: d.Epoch(i)}
		var ok bool
		if e.ref, ok = complete(&e.Extent); !ok {
			return entry{}, fmt.Errorf("tiering: segment %d is not named: %w", e.Segment, format.ErrCorrupt)
		}
		i++
		return e, nil
	}
}

// runEntries yields the entries of a run, some pages at a time.
func (b *runBuilder) runEntries(ctx context.Context, row *format.RunRow) entries {
	blocks := b.blocks(ctx, row.Key, int(row.Pages))
	var cur entries
	return func() (entry, error) {
		for {
			if cur != nil {
				if e, err := cur(); !errors.Is(err, io.EOF) {
					return e, err
				}
			}
			p, err := blocks()
			if err != nil {
				return entry{}, err
			}
			page, err := format.ParsePage(p)
			if err != nil {
				return entry{}, b.lost.judge(row.Key, fmt.Errorf("tiering: %s: %w", row.Key, err))
			}
			cur = pageEntries(page)
		}
	}
}

func pageEntries(page *format.Page) entries {
	return directoryEntries(&page.Directory, func(e *format.Extent) (format.SegmentRef, bool) { return page.Segment(e.Segment) })
}

// blocks yields an object's first n blocks of PageLen; io.EOF ends.
func (b *runBuilder) blocks(ctx context.Context, key string, n int) func() ([]byte, error) {
	var buf []byte
	next, have := 0, []byte(nil)
	return func() ([]byte, error) {
		if len(have) == 0 {
			if next == n {
				return nil, io.EOF
			}
			k := min(n-next, runRead/format.PageLen)
			if buf == nil {
				buf = make([]byte, k*format.PageLen)
			}
			have = buf[:k*format.PageLen]
			if err := b.read(ctx, key, int64(next)*format.PageLen, have); err != nil {
				return nil, err
			}
			next += k
		}
		p := have[:format.PageLen]
		have = have[format.PageLen:]
		return p, nil
	}
}

// read fills p, of at most runRead, from an object, or fails: with errLost when
// that will not change.
func (b *runBuilder) read(ctx context.Context, key string, at int64, p []byte) error {
	return b.lost.judge(key, readFull(ctx, b.up.store, format.ObjectKey(b.o.Cluster, key), at, p))
}

// readPieces is read of any length.
func (b *runBuilder) readPieces(ctx context.Context, key string, at int64, p []byte) error {
	for len(p) > 0 {
		n := min(len(p), runRead)
		if err := b.read(ctx, key, at, p[:n]); err != nil {
			return err
		}
		p, at = p[n:], at+int64(n)
	}
	return nil
}
