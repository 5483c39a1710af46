package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"thermocline/ingest/partition"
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
)

// Later finds the segments of a shard that follow what a manifest has, without a gap in
// the order of Raft indexes, up to the one that holds upTo. Whoever uploaded them, and
// whether it was committed: what is in one was acknowledged before.
func Later(ctx context.Context, store object.Store, cluster string, m *format.Manifest, upTo uint64) ([]partition.Uploaded, error) {
	if m.TieredIndex >= upTo {
		return nil, nil
	}
	found, err := after(ctx, store, cluster, m)
	if err != nil {
		return nil, err
	}
	for {
		chain := longest(found, m.TieredIndex+1)
		if i := slices.IndexFunc(chain, func(s segment) bool { return s.info.LastIndex >= upTo }); i >= 0 {
			chain = chain[:i+1]
		}
		later, err := readAll(ctx, store, chain)
		var bad *damagedError
		if errors.As(err, &bad) { // what it holds may lie in another one too
			found = slices.DeleteFunc(found, func(s segment) bool { return s.key == bad.key })
			continue
		}
		if err != nil {
			return nil, err
		}
		return later, newest(ctx, store, cluster, later)
	}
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
	uploaded int64  // Unix ms; only the search for transactions knows it
	key      string // below the cluster's prefix
	full     string
	size     int64
	info     format.SegmentInfo
	data     int64 // where its data ends
}

// after lists the segments that begin behind a manifest's tiered end. A merged one is
// none: it has a part of what others have whole.
func after(ctx context.Context, store object.Store, cluster string, m *format.Manifest) ([]segment, error) {
	var list []segment
	prefix := fmt.Sprintf("%s%d/", format.Prefix(cluster, format.KindSegment), m.Shard)
	err := store.List(ctx, prefix, "", func(i object.Info) bool {
		key := strings.TrimPrefix(i.Key, cluster+"/")
		if n, err := format.ParseName(key); err == nil && n.Number > m.TieredIndex {
			list = append(list, segment{key: key, full: i.Key, size: i.Size})
		}
		return true
	})
	if err != nil {
		return nil, fmt.Errorf("segments of shard %d: %w", m.Shard, err)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(opens)
	for i := range list {
		g.Go(func() error { return list[i].open(ctx, store) })
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(list, func(s segment) bool { return s.data == 0 || s.info.Merged || s.info.Shard != m.Shard }), nil
}

// open reads the footer. A damaged object stays without data.
func (s *segment) open(ctx context.Context, store object.Store) error {
	if s.size < format.FooterFixedLen {
		return nil
	}
	last := make([]byte, format.FooterFixedLen)
	if err := readFull(ctx, store, s.full, s.size-int64(len(last)), last); err != nil {
		return err
	}
	info, data, err := format.SegmentEnd(last)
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
	if err := readFull(ctx, store, s.full, s.data, p); err != nil {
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
