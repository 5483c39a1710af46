package tiering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// DeadFinder finds a shard's segments of which every record has been deleted or has expired. No
// read needs them, whatever still names them, so they can be deleted where nothing can be written.
// One goroutine may use it at a time.
type DeadFinder struct {
	Cluster string
	Store   object.Store
	// Bounds is Source.Bounds.
	Bounds func(format.PartitionRef) Bounds

	// known saves reading a segment again while the record that kept it is there.
	known map[format.Name]verdict
}

// verdict is what a segment says of itself. It is needed for the record at offset of partition ref,
// unless ref is 0.
type verdict struct {
	StoredSegment
	ref    format.PartitionRef
	offset int64
}

// StoredSegment is a segment in the store.
type StoredSegment struct {
	Name format.Name
	Size int64
	// Dead: none of its records is needed. Merged: it was made of others, not of the log.
	Dead, Merged bool
}

// Find lists the segments that the state refers to or has as garbage, by their first Raft index. Others
// may be of a history that the shard has lost. Those that are missing or damaged are left out.
func (f *DeadFinder) Find(ctx context.Context, state ScrubState) ([]StoredSegment, error) {
	sizes, err := f.present(ctx, &state)
	if err != nil {
		return nil, err
	}

	var mu sync.Mutex
	found := make(map[format.Name]verdict, len(sizes))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(moveGets)
	for name, size := range sizes {
		v, ok := f.known[name]
		g.Go(func() (err error) {
			if !ok || !v.Dead && !f.needed(v.ref, v.offset) {
				if v, err = f.judge(ctx, name, size); err != nil {
					return unlessLost(err)
				}
			}

			mu.Lock()
			defer mu.Unlock()
			found[name] = v
			return nil
		})
	}
	err = g.Wait()
	f.known = found

	var list []StoredSegment
	for v := range maps.Values(found) {
		list = append(list, v.StoredSegment)
	}
	slices.SortFunc(list, func(a, b StoredSegment) int { return cmp.Compare(a.Name.Number, b.Name.Number) })
	return list, err
}

// present returns the sizes of the state's segments that the store has.
func (f *DeadFinder) present(ctx context.Context, state *ScrubState) (map[format.Name]int64, error) {
	own := map[format.Name]bool{}
	_, err := EachReference(ctx, f.Store, f.Cluster, state.Manifest, func(r Reference) error {
		own[r.Name] = true
		return nil
	})
	if err != nil {
		return nil, err
	}

	for _, name := range state.Garbage {
		own[name] = true
		if name.Kind != format.KindList {
			continue
		}
		listed, err := readList(ctx, f.Store, f.Cluster, name)
		if unlessLost(err) != nil {
			return nil, err
		}
		for _, n := range listed {
			own[n] = true
		}
	}

	sizes := map[format.Name]int64{}
	prefix := fmt.Sprintf("%s%d/", format.Prefix(f.Cluster, format.KindSegment), state.Manifest.Shard)
	return sizes, f.Store.List(ctx, prefix, "", func(i object.Info) bool {
		if name, err := format.ParseName(strings.TrimPrefix(i.Key, f.Cluster+"/")); err == nil && own[name] {
			sizes[name] = i.Size
		}
		return true
	})
}

func (f *DeadFinder) needed(ref format.PartitionRef, offset int64) bool {
	b := f.Bounds(ref)
	return b.Exists && offset >= b.From
}

// judge looks in a segment for a record that is needed.
func (f *DeadFinder) judge(ctx context.Context, name format.Name, size int64) (verdict, error) {
	key := format.ObjectKey(f.Cluster, name.Key())
	seg, err := f.open(ctx, key, size)
	if err != nil {
		return verdict{}, err
	}

	v := verdict{StoredSegment: StoredSegment{Name: name, Size: size, Merged: seg.Info.Merged}}
	var doubtful []format.PartitionRef // the directory does not tell where their last extents end
	for _, ref := range seg.Refs() {
		if lo, hi := seg.Directory.Of(ref); lo < hi && f.needed(ref, seg.Directory.Extents[hi-1].FirstOffset) {
			v.ref = ref
			v.offset = seg.Directory.Extents[hi-1].FirstOffset
			return v, nil
		}
		if f.Bounds(ref).Exists {
			doubtful = append(doubtful, ref)
		}
	}

	if len(doubtful) == 0 {
		v.Dead = true
		return v, nil
	}

	// The indexes of those partitions are read with one request.
	from := size
	to := int64(0)
	for _, ref := range doubtful {
		at, n, _ := seg.Index(ref)
		from = min(from, at)
		to = max(to, at+int64(n))
	}

	indexes := make([]byte, to-from)
	if err := readFull(ctx, f.Store, key, from, indexes); err != nil {
		return v, err
	}

	for _, ref := range doubtful {
		at, n, _ := seg.Index(ref)
		x, err := format.ParsePartitionIndex(indexes[at-from:][:n])
		if err != nil {
			return v, err
		}
		if f.needed(ref, x.LastOffset) {
			v.ref = ref
			v.offset = x.LastOffset
			return v, nil
		}
	}

	v.Dead = true
	return v, nil
}

func (f *DeadFinder) open(ctx context.Context, key string, size int64) (*format.Segment, error) {
	tail := make([]byte, min(size, format.FooterFixedLen))
	if err := readFull(ctx, f.Store, key, size-int64(len(tail)), tail); err != nil {
		return nil, err
	}

	n, err := format.FooterLen(tail)
	if err != nil || int64(n) > size {
		return nil, errors.Join(err, format.ErrCorrupt)
	}

	tail = make([]byte, n)
	if err := readFull(ctx, f.Store, key, size-int64(n), tail); err != nil {
		return nil, err
	}
	return format.ParseSegment(tail, size)
}

// neededSegments lists those of a run that may hold a record which is needed. An entry ends where
// its partition's next one begins, and the last one at the tiered end at the latest.
func neededSegments(ctx context.Context, store object.Store, cluster string, run *format.RunRow, bounds func(format.PartitionRef) Bounds) (map[format.SegmentID]bool, error) {
	needed := map[format.SegmentID]bool{}

	var last *format.Extent

	end := func(next *format.Extent) {
		b := bounds(last.Partition)
		if next != nil && next.Partition == last.Partition {
			b.TieredEnd = next.FirstOffset
		}
		needed[last.Segment] = needed[last.Segment] || last.Partition == format.LostSegments || b.Exists && b.TieredEnd > b.From
	}

	p := make([]byte, format.PageLen)
	for n := range run.Pages {
		if err := readFull(ctx, store, format.ObjectKey(cluster, run.Key), int64(n)*format.PageLen, p); err != nil {
			return nil, err
		}
		page, err := format.ParsePage(p)
		if err != nil {
			return nil, err
		}
		for _, e := range page.Directory.Extents {
			if last != nil {
				end(&e)
			}
			last = &e
		}
	}

	if last != nil {
		end(nil)
	}
	return needed, nil
}
