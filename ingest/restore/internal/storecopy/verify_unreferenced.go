package storecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/schemalog"
)

// This file verifies the objects that no snapshot refers to. The copy's Point says which there must be.

// checkpoint verifies that of a point.
func (v *verifier) checkpoint(ctx context.Context, point *Point) (intact bool, err error) {
	key := format.CutKey(v.cluster, point.Checkpoint)
	check := checkBytes(func(body []byte) error {
		_, err := format.ParseCut(body)
		return err
	})
	return v.numbered(ctx, item{key: key, size: unknownSize, check: check})
}

// schemas verifies the schema log up to the point's last entry. A copier of 0.3.0 has not recorded that.
func (v *verifier) schemas(ctx context.Context, point *Point) error {
	last := point.Schemas
	for info, err := range listing(ctx, v.o.To, schemalog.EntriesPrefix(v.cluster)) {
		if err != nil {
			return err
		}
		last = max(last, schemalog.EntryNumber(v.cluster, info.Key))
	}

	for number := uint64(1); number <= last && ctx.Err() == nil; number++ {
		check := checkBytes(func(body []byte) error { return schemalog.CheckEntry(body, number) })
		v.group.Go(func() error {
			_, err := v.numbered(ctx, item{key: schemalog.EntryKey(v.cluster, number), size: unknownSize, check: check})
			return err
		})
	}
	return ctx.Err()
}

// numbered verifies an object whose key a cluster would choose too, if the copy were promoted without it meanwhile.
func (v *verifier) numbered(ctx context.Context, it item) (intact bool, err error) {
	_, err = v.o.To.Head(ctx, it.key)
	it.createOnly = errors.Is(err, object.ErrNotFound)
	return v.object(ctx, it)
}

// checkBytes makes an item's check of one that takes a small object whole.
func checkBytes(check func([]byte) error) func(object.Body, uint32) error {
	return func(body object.Body, _ uint32) error {
		whole, err := io.ReadAll(io.NewSectionReader(body, 0, body.Size()))
		if err != nil {
			return err
		}
		return check(whole)
	}
}

// laterSegments are those of a shard that follow its snapshot, as far as they are intact in the copy.
type laterSegments struct {
	shard uint32
	// They must have each Raft index above after, and up to last.
	after, last uint64

	mu     sync.Mutex
	intact []format.SegmentInfo
}

// firstMissing returns the lowest Raft index that none of them has, or 0.
func (l *laterSegments) firstMissing() uint64 {
	slices.SortFunc(l.intact, func(a, b format.SegmentInfo) int { return cmp.Compare(a.FirstIndex, b.FirstIndex) })

	end := l.after
	for _, s := range l.intact {
		if s.FirstIndex <= end+1 && !s.Merged {
			end = max(end, s.LastIndex)
		}
	}

	if end >= l.last {
		return 0
	}
	return end + 1
}

// later verifies the segments that follow a snapshot, and looks in the source for those that the copy lacks.
func (v *verifier) later(ctx context.Context, l *laterSegments) error {
	copied, err := v.listLater(ctx, v.o.To, l)
	if err != nil {
		return err
	}

	lostBefore := v.lost.Load()
	g, within := errgroup.WithContext(ctx)
	g.SetLimit(v.o.Parallel)
	for _, name := range copied {
		g.Go(func() error { return v.laterSegment(within, l, name) })
	}
	if err := g.Wait(); err != nil || l.firstMissing() == 0 {
		return err
	}

	originals, err := v.listLater(ctx, v.o.From, l)
	if err != nil {
		return err
	}
	for _, name := range originals {
		if missing := l.firstMissing(); name.Number == missing && !slices.Contains(copied, name) {
			if err := v.laterSegment(ctx, l, name); err != nil {
				return err
			}
		}
	}

	if missing := l.firstMissing(); missing != 0 {
		v.lost.CompareAndSwap(lostBefore, lostBefore+1) // unless it has been counted as damaged
		v.o.Say("the segment of shard %d that begins at Raft index %d is intact in neither store", l.shard, missing)
	}
	return nil
}

// listLater returns a store's segments that begin within l, by their first index.
func (v *verifier) listLater(ctx context.Context, store object.Store, l *laterSegments) (names []format.Name, _ error) {
	for info, err := range listing(ctx, store, fmt.Sprintf("%s%d/", format.Prefix(v.cluster, format.KindSegment), l.shard)) {
		if err != nil {
			return nil, err
		}

		name, err := format.ParseName(strings.TrimPrefix(info.Key, v.cluster+"/"))
		if err == nil && name.Number > l.after && name.Number <= l.last {
			names = append(names, name)
		}
	}

	slices.SortFunc(names, func(a, b format.Name) int { return cmp.Compare(a.Number, b.Number) })
	return names, nil
}

func (v *verifier) laterSegment(ctx context.Context, l *laterSegments, name format.Name) error {
	var info format.SegmentInfo
	check := func(body object.Body, crc uint32) (err error) {
		info, err = checkSegment(body, crc)
		return err
	}

	intact, err := v.object(ctx, item{key: v.key(name.Key()), size: unknownSize, check: check})
	if intact {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.intact = append(l.intact, info)
	}
	return err
}
