package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/batch"
)

const (
	// opens is how many segments of a shard are opened at the same time.
	opens = 16
	// newestBytes of data, the newest, are read for the producers' batches: a client
	// sends nothing again that has not been under way when the cluster was lost.
	newestBytes = 64 << 20
	// pieceBytes is read at once.
	pieceBytes = 8 << 20
	// termsAsked of the lowest and of the highest possible terms are tried for the next segment.
	termsAsked = 4
)

// Later finds the segments of a shard that follow what a manifest has, without a gap in
// the order of Raft indexes, up to the one that holds upTo. Whoever uploaded them, and
// whether it was committed: what is in one was acknowledged before.
func Later(ctx context.Context, store object.Store, cluster string, m *format.Manifest, upTo uint64) ([]partition.Uploaded, error) {
	if m.TieredIndex >= upTo {
		return nil, nil
	}
	list, err := listSegments(ctx, store, cluster, m.Shard, nil)
	if err != nil {
		return nil, err
	}
	later, err := list.follow(ctx, m, 0, upTo)
	if err != nil {
		return nil, err
	}
	return later, newest(ctx, store, cluster, later)
}

// segmentList has the names and sizes of a shard's segments.
type segmentList struct {
	store   object.Store
	cluster string
	shard   uint32
	sizes   map[format.Name]int64
	// limit is how far a copy is whole, or nil. unfinished has the highest term and index of the segments beyond it.
	limit      *storecopy.Point
	unfinished format.Name
}

func listSegments(ctx context.Context, store object.Store, cluster string, shard uint32, limit *storecopy.Point) (*segmentList, error) {
	l := &segmentList{store: store, cluster: cluster, shard: shard, limit: limit, sizes: map[format.Name]int64{}}
	_, err := l.list(ctx, "")
	return l, err
}

// list adds the segments whose names begin with a prefix, and returns those that are new.
func (l *segmentList) list(ctx context.Context, prefix string) (added []format.Name, err error) {
	err = archive.ListAll(ctx, l.store, fmt.Sprintf("%s%d/%s", format.Prefix(l.cluster, format.KindSegment), l.shard, prefix), "", func(i object.Info) {
		n, err := format.ParseName(strings.TrimPrefix(i.Key, l.cluster+"/"))
		if err == nil && !l.limit.Has(n) {
			l.unfinished = highest(l.unfinished, n)
			return
		}
		if _, known := l.sizes[n]; err == nil && !known {
			l.sizes[n], added = i.Size, append(added, n)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("segments of shard %d: %w", l.shard, err)
	}
	return added, nil
}

func (l *segmentList) segment(n format.Name) segment {
	return segment{first: n.Number, term: n.Term, key: n.Key(), full: format.ObjectKey(l.cluster, n.Key()), size: l.sizes[n]}
}

// where returns the wanted segments, unopened, by their first index.
func (l *segmentList) where(wanted func(format.Name) bool) (list []segment) {
	for n := range l.sizes {
		if wanted(n) {
			list = append(list, l.segment(n))
		}
	}
	slices.SortFunc(list, func(a, b segment) int { return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.key, b.key)) })
	return list
}

// follow is Later without the producers' batches. term is one that the shard has come to. A
// segment's name has its term and first index, so that the one which would come next is asked for by
// that prefix: the listing may have left it out.
func (l *segmentList) follow(ctx context.Context, m *format.Manifest, term, upTo uint64) ([]partition.Uploaded, error) {
	var found []segment
	fresh := l.where(func(n format.Name) bool { return n.Number > m.TieredIndex && n.Number <= upTo })
	terms := map[uint64]bool{term: true, term + 1: true}
	for n := range l.sizes {
		terms[n.Term], terms[n.Term+1] = true, true
	}
	floor := uint64(0) // terms only rise along the log
	if len(m.Segments) > 0 {
		n, _ := format.ParseName(m.Segments[len(m.Segments)-1].Key)
		floor, terms[n.Term] = n.Term, true
	}
	for {
		if err := openAll(ctx, l.store, fresh); err != nil {
			return nil, err
		}
		// A merged one has a part of what others have whole.
		fresh = slices.DeleteFunc(fresh, func(s segment) bool { return s.data == 0 || s.info.Merged || s.info.Shard != m.Shard })
		found = append(found, slices.DeleteFunc(fresh, l.endsBeyondLimit)...)
		chain, end, from := longest(found, m.TieredIndex+1), m.TieredIndex, floor
		if i := slices.IndexFunc(chain, func(s segment) bool { return s.info.LastIndex >= upTo }); i >= 0 {
			chain = chain[:i+1]
		}
		if n := len(chain); n > 0 {
			end, from = chain[n-1].info.LastIndex, chain[n-1].term
		}
		var err error
		if fresh = nil; end < upTo {
			if fresh, err = l.ask(ctx, slices.Sorted(maps.Keys(terms)), from, end+1); err != nil {
				return nil, err
			}
		}
		if len(fresh) > 0 {
			continue
		}
		if end < upTo {
			if err := l.checkNotHidden(ctx, m); err != nil {
				return nil, err
			}
		}
		later, err := readAll(ctx, l.store, chain)
		var bad *damagedError
		if !errors.As(err, &bad) {
			return later, err
		}
		found = slices.DeleteFunc(found, func(s segment) bool { return s.key == bad.key }) // what it holds may lie in another one too
	}
}

// checkNotHidden fails if no listing has shown a segment of a shard that has some. Only a listing tells of the later ones.
func (l *segmentList) checkNotHidden(ctx context.Context, m *format.Manifest) error {
	if len(l.sizes) > 0 || l.unfinished != (format.Name{}) {
		return nil
	}
	if err := archive.CheckUnlistedSegments(ctx, l.store, l.cluster, m); err != nil {
		return fmt.Errorf("%s: %w", l.store, err)
	}
	return nil
}

// endsBeyondLimit tells a segment of an unfinished round that begins within the copy's limit: a new
// leader has uploaded the same entries again, with more.
func (l *segmentList) endsBeyondLimit(s segment) bool {
	return l.limit != nil && s.info.LastIndex > l.limit.Shards[l.shard].Index
}

// ask lists the segments that begin at an index, in the last terms from one on, and returns the new ones.
func (l *segmentList) ask(ctx context.Context, terms []uint64, from, index uint64) (fresh []segment, err error) {
	terms = slices.DeleteFunc(terms, func(t uint64) bool { return t < from })
	if len(terms) > 2*termsAsked {
		terms = slices.Delete(terms, termsAsked, len(terms)-termsAsked)
	}
	for _, t := range terms {
		added, err := l.list(ctx, fmt.Sprintf("%016x-%016x-", t, index))
		if err != nil {
			return nil, err
		}
		for _, n := range added {
			fresh = append(fresh, l.segment(n))
		}
	}
	return fresh, nil
}

// shardsWithSegments costs a page of a listing for each shard.
func shardsWithSegments(ctx context.Context, store object.Store, cluster string) (ids []uint32, err error) {
	prefix := format.Prefix(cluster, format.KindSegment)
	for after := ""; ; {
		known := len(ids)
		err := store.List(ctx, prefix, after, func(i object.Info) bool {
			n, err := format.ParseName(strings.TrimPrefix(i.Key, cluster+"/"))
			if err == nil {
				ids = append(ids, n.Shard)
			}
			return err != nil
		})
		if err != nil || len(ids) == known {
			return ids, err
		}
		after = fmt.Sprintf("%s%d/~", prefix, ids[known]) // behind all names in its folder
	}
}

// openAll reads the footers of segments.
func openAll(ctx context.Context, store object.Store, list []segment) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(opens)
	for i := range list {
		g.Go(func() error { return list[i].open(ctx, store) })
	}
	return g.Wait()
}

// eachSegment calls fn, from several goroutines, with those segments that can be read.
func eachSegment(ctx context.Context, store object.Store, list []segment, fn func(*segment, *partition.Uploaded)) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(opens)
	for i := range list {
		g.Go(func() error {
			if err := list[i].open(ctx, store); err != nil || list[i].data == 0 {
				return err
			}
			u, err := list[i].read(ctx, store)
			var bad *damagedError
			if err == nil {
				fn(&list[i], &u)
			} else if !errors.As(err, &bad) {
				return err
			}
			return nil
		})
	}
	return g.Wait()
}

// readAll reads the directories of segments.
func readAll(ctx context.Context, store object.Store, chain []segment) ([]partition.Uploaded, error) {
	later := make([]partition.Uploaded, len(chain))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(opens)
	for i, s := range chain {
		g.Go(func() (err error) {
			later[i], err = s.read(ctx, store)
			return err
		})
	}
	return later, g.Wait()
}

// damagedError names a segment that cannot be read as one.
type damagedError struct {
	key string
	err error
}

// Error implements error.
func (e *damagedError) Error() string { return fmt.Sprintf("%s: %v", e.key, e.err) }

// segment is an object that may follow.
type segment struct {
	first, term uint64 // by its name
	key         string // below the cluster's prefix
	full        string
	size        int64
	info        format.SegmentInfo
	data        int64 // where its data ends
}

// open reads the footer. An object that is damaged or gone stays without data.
func (s *segment) open(ctx context.Context, store object.Store) error {
	if s.size < format.FooterFixedLen {
		return nil
	}
	last := make([]byte, format.FooterFixedLen)
	if err := readFull(ctx, store, s.full, s.size-int64(len(last)), last); unreadable(err) {
		return nil
	} else if err != nil {
		return err
	}
	info, data, err := format.SegmentEndOf(s.full, last)
	if errors.Is(err, format.ErrCorrupt) {
		return nil
	}
	s.info, s.data = info, format.SegmentHeaderLen+data
	return err
}

// longest is the sequence of segments that begins at an index and reaches furthest.
// The same entries may have been uploaded twice, in other pieces, by another leader.
func longest(list []segment, first uint64) []segment {
	type reach struct {
		last uint64
		at   int
	}
	slices.SortFunc(list, func(a, b segment) int { return cmp.Compare(b.info.FirstIndex, a.info.FirstIndex) })
	best := map[uint64]reach{}
	for i := range list {
		s := &list[i]
		r := reach{s.info.LastIndex, i}
		if next, ok := best[s.info.LastIndex+1]; ok {
			r.last = next.last
		}
		if known, ok := best[s.info.FirstIndex]; !ok || r.last > known.last {
			best[s.info.FirstIndex] = r
		}
	}
	var chain []segment
	for {
		r, ok := best[first]
		if !ok {
			return chain
		}
		chain = append(chain, list[r.at])
		first = list[r.at].info.LastIndex + 1
	}
}

// read reads all of a segment but its data.
func (s *segment) read(ctx context.Context, store object.Store) (partition.Uploaded, error) {
	p := make([]byte, s.size-s.data)
	if err := readFull(ctx, store, s.full, s.data, p); unreadable(err) {
		return partition.Uploaded{}, &damagedError{s.key, err}
	} else if err != nil {
		return partition.Uploaded{}, err
	}
	row, parts, err := format.ReadRowless(s.key, p, s.size)
	if err != nil {
		return partition.Uploaded{}, &damagedError{s.key, err}
	}
	u := partition.Uploaded{Row: row}
	for _, x := range parts {
		u.Partitions = append(u.Partitions, partition.Written{PartitionIndex: x})
	}
	return u, nil
}

// newest reads the producers' last batches out of the newest data. Partitions that lie
// together are read together: there may be thousands in each segment.
func newest(ctx context.Context, store object.Store, cluster string, later []partition.Uploaded) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(opens)
	left := int64(newestBytes)
	for _, u := range slices.Backward(later) {
		var wanted []*partition.Written
		for i := range u.Partitions {
			w := &u.Partitions[i]
			if left -= w.Length; left >= 0 && len(w.Producers) > 0 {
				wanted = append(wanted, w)
			}
		}
		slices.SortFunc(wanted, func(a, b *partition.Written) int { return cmp.Compare(a.Position, b.Position) })
		for len(wanted) > 0 {
			n := 1
			for n < len(wanted) && wanted[n].Position+wanted[n].Length-wanted[0].Position <= pieceBytes {
				n++
			}
			together := wanted[:n]
			g.Go(func() error { return readProduced(ctx, store, format.ObjectKey(cluster, u.Row.Key), together) })
			wanted = wanted[n:]
		}
	}
	return g.Wait()
}

// readProduced reads a segment's data from the first of these partitions to the last.
func readProduced(ctx context.Context, store object.Store, key string, list []*partition.Written) error {
	from, to := list[0].Position, int64(0)
	for _, w := range list {
		to = max(to, w.Position+w.Length)
	}
	p := make([]byte, to-from)
	for at := 0; at < len(p); at += pieceBytes {
		if err := readFull(ctx, store, key, from+int64(at), p[at:min(at+pieceBytes, len(p))]); err != nil {
			return err
		}
	}
	for _, w := range list {
		if err := produced(w, p[w.Position-from:][:w.Length]); err != nil {
			w.Newest, w.Damage = nil, fmt.Errorf("%s: %s/%d: %w: %w", key, w.Topic, w.Key.Partition, format.ErrCorrupt, err)
		}
	}
	return nil
}

// produced lists the batches that producers have written to one partition, whose data p is.
func produced(w *partition.Written, p []byte) error {
	for len(p) > 0 {
		b, rest, err := batch.Next(p)
		if err != nil {
			return err
		}
		p = rest
		if b.ProducerID() >= 0 && !b.IsControl() {
			w.Newest = append(w.Newest, partition.ProducedBatch{
				ID: b.ProducerID(), Epoch: b.ProducerEpoch(), First: b.BaseSequence(), Last: b.LastSequence(), Offset: b.BaseOffset(),
			})
		}
	}
	return nil
}

// damageIn tells of the first partition whose batches were found damaged.
func damageIn(later []partition.Uploaded) error {
	for _, u := range later {
		if i := slices.IndexFunc(u.Partitions, func(w partition.Written) bool { return w.Damage != nil }); i >= 0 {
			return u.Partitions[i].Damage
		}
	}
	return nil
}

// readFull fills p from an object.
func readFull(ctx context.Context, store object.Store, key string, at int64, p []byte) error {
	n, err := store.GetRange(ctx, key, at, p)
	if err == nil && n < len(p) {
		err = fmt.Errorf("%s: expected %d bytes at %d, found %d: %w", key, len(p), at, n, io.ErrUnexpectedEOF)
	}
	return err
}

// all stands for every index.
const all = math.MaxUint64
