package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/shard"
	"thermocline/wal/vfs"
)

const (
	// cutBytesMax bounds a cut that is read: more than the metadata store can hold.
	cutBytesMax = 2 << 30
	// headShards is for how many shards the first request for a cut's head is enough.
	headShards = 1000
	// readAtOnce is how much of an object one request brings.
	readAtOnce = 4 << 20
	// readFirst is that for a snapshot's first request. Most are smaller.
	readFirst = 128 << 10
)

// ErrNoCut: the bucket has no cut of the cluster, or not that one.
var ErrNoCut = errors.New("archive: no such checkpoint of the cluster in the store")

// CutInfo is what a listing tells of a cut.
type CutInfo struct {
	Number uint64
	Size   int64
	// StoredUnixMilli is by the store's clock; Cut.UnixMilli, a bit earlier, is by the
	// writer's.
	StoredUnixMilli int64
}

// Cuts lists the cuts of a cluster that the store has, the newest first. That there is no newer
// one is checked by name.
func Cuts(ctx context.Context, store object.Store, cluster string) ([]CutInfo, error) {
	cuts, err := listCuts(ctx, store, cluster, "")
	if err == nil {
		cuts, err = probeNewer(ctx, store, cluster, cuts)
	}
	slices.Reverse(cuts)
	return cuts, err
}

// listCuts lists the cuts whose keys come after one, the oldest first.
func listCuts(ctx context.Context, store object.Store, cluster, after string) (cuts []CutInfo, err error) {
	err = ListAll(ctx, store, format.CutPrefix(cluster), after, func(i object.Info) {
		if n, err := format.ParseCutKey(cluster, i.Key); err == nil {
			cuts = append(cuts, CutInfo{Number: n, Size: i.Size, StoredUnixMilli: i.ModifiedUnixMilli})
		}
	})
	if err != nil {
		return nil, fmt.Errorf("checkpoints of cluster %s: %w", cluster, err)
	}
	return cuts, nil
}

// ReadHead reads a checkpoint without its rows.
func ReadHead(ctx context.Context, store object.Store, cluster string, number uint64) (*format.Cut, error) {
	return readHead(ctx, store, cluster, CutInfo{Number: number})
}

// readHead reads a cut without its rows.
func readHead(ctx context.Context, store object.Store, cluster string, info CutInfo) (*format.Cut, error) {
	key := format.CutKey(cluster, info.Number)
	for length := format.CutHeadLen(headShards); ; {
		p := make([]byte, length)
		n, err := store.GetRange(ctx, key, 0, p)
		if err != nil {
			return nil, asDamage(err)
		}
		c, whole, err := format.ParseCutHead(p[:n])
		switch {
		case err != nil:
			return nil, fmt.Errorf("%s: %w", key, err)
		case c != nil:
			return c, nil
		case whole <= length:
			return nil, fmt.Errorf("%s: expected %d bytes, found %d: %w", key, whole, n, format.ErrCorrupt)
		}
		length = whole
	}
}

// eachSnapshot shows every shard snapshot of a cluster that the store has.
func eachSnapshot(ctx context.Context, store object.Store, cluster string, fn func(key string, name format.Name)) error {
	return ListAll(ctx, store, format.Prefix(cluster, format.KindSnapshot), "", func(i object.Info) {
		if name, err := format.ParseName(strings.TrimPrefix(i.Key, cluster+"/")); err == nil {
			fn(i.Key, name)
		}
	})
}

// ReadCut reads and checks a cut. ErrNoCut: it is not there, or no longer.
func ReadCut(ctx context.Context, store object.Store, cluster string, number uint64) (*format.Cut, error) {
	key := format.CutKey(cluster, number)
	info, err := store.Head(ctx, key)
	if err == nil && info.Size > cutBytesMax {
		err = fmt.Errorf("%s: expected at most %d bytes, found %d: %w", key, cutBytesMax, info.Size, format.ErrCorrupt)
	}
	if err != nil {
		return nil, noCut(err)
	}
	p := make([]byte, info.Size)
	for have := 0; have < len(p); {
		n, err := store.GetRange(ctx, key, int64(have), p[have:min(len(p), have+readAtOnce)])
		if err == nil && n == 0 {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return nil, noCut(err)
		}
		have += n
	}
	c, err := format.ParseCut(p)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	if c.Cluster != cluster || c.Number != number {
		return nil, fmt.Errorf("%s: found checkpoint %d of cluster %s: %w", key, c.Number, c.Cluster, format.ErrCorrupt)
	}
	return c, nil
}

// Rows are a checkpoint's rows as the metadata has them.
func Rows(c *format.Cut) []metadata.Row {
	rows := make([]metadata.Row, len(c.Rows))
	for i, r := range c.Rows {
		rows[i] = metadata.Row{Key: r.Key, Value: r.Value}
	}
	return rows
}

func noCut(err error) error {
	if errors.Is(err, object.ErrNotFound) {
		return fmt.Errorf("%w: %w", ErrNoCut, err)
	}
	return asDamage(err)
}

// asDamage makes a checkpoint that the store finds damaged or empty count as one that does not parse.
func asDamage(err error) error {
	if errors.Is(err, object.ErrCorrupt) || errors.Is(err, object.ErrRange) {
		return fmt.Errorf("%w: %w", format.ErrCorrupt, err)
	}
	return err
}

// WriteCut creates a cut. All that it names must be in the store. An error that wraps
// object.ErrExists: somebody else has written the cut of that number.
func WriteCut(ctx context.Context, store object.Store, c *format.Cut) (size int64, err error) {
	p, err := format.AppendCut(nil, c)
	if err != nil {
		return 0, err
	}
	return int64(len(p)), store.Put(ctx, format.CutKey(c.Cluster, c.Number), bytes.NewReader(p), object.PutOptions{IfAbsent: true, CRC32C: format.Checksum(p)})
}

// LoadShard restores the state of a shard as a cut has it. Nothing applies to it any
// more; it is the caller's.
func LoadShard(ctx context.Context, store object.Store, c *format.Cut, id uint32) (*partition.Set, error) {
	s, ok := c.Snapshot(id)
	if !ok {
		return nil, fmt.Errorf("checkpoint %d has no snapshot of shard %d", c.Number, id)
	}
	return Load(ctx, store, c.Cluster, s.Object)
}

// Snapshots lists those of a shard that the store has, whether or not a cut names them; the
// one with the highest index first.
func Snapshots(ctx context.Context, store object.Store, cluster string, id uint32) (list []format.Name, err error) {
	err = eachSnapshot(ctx, store, cluster, func(_ string, name format.Name) {
		if name.Shard == id {
			list = append(list, name)
		}
	})
	slices.SortFunc(list, func(a, b format.Name) int { return cmp.Compare(b.Number, a.Number) })
	return list, err
}

// PutSnapshot uploads a snapshot file and verifies it. at has its shard, term and index; the name
// that it gets is returned.
func PutSnapshot(ctx context.Context, store object.Store, cluster string, f vfs.File, at format.Name) (format.Name, error) {
	at.Kind, at.Random = format.KindSnapshot, randomName()
	size, err := f.Size()
	if err != nil {
		return at, err
	}
	crc, err := object.Checksum(Body(f, size))
	if err != nil {
		return at, err
	}
	return at, tiering.Upload(ctx, store, format.ObjectKey(cluster, at.Key()), Body(f, size), crc)
}

// openImage reads the image in a snapshot. Each piece is verified before it is returned.
func openImage(ctx context.Context, store object.Store, cluster string, name format.Name) (io.Reader, error) {
	_, r, err := OpenSnapshot(ctx, store, cluster, name.Key())
	return r, err
}

// Load restores the state that a snapshot has; it is the caller's.
func Load(ctx context.Context, store object.Store, cluster string, name format.Name) (*partition.Set, error) {
	r, err := openImage(ctx, store, cluster, name)
	if err != nil {
		return nil, err
	}
	key := format.ObjectKey(cluster, name.Key())
	set := partition.NewSet(partition.Options{Shard: name.Shard})
	if err := set.Restore(r); err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	if _, err := io.Copy(io.Discard, r); err != nil { // what closes the file is verified here
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return set, nil
}

// OpenSnapshot opens a shard's snapshot in the store, by its name there. Each byte is
// verified before it is handed out.
func OpenSnapshot(ctx context.Context, store object.Store, cluster, name string) (shard.SnapshotMeta, io.Reader, error) {
	key := format.ObjectKey(cluster, name)
	return ReadSnapshot(&objectFile{ctx: ctx, store: store, key: key}, cluster, name)
}

// ReadSnapshot is OpenSnapshot for an object that has been read. An intact snapshot under the name of another is format.ErrCorrupt.
func ReadSnapshot(body io.ReaderAt, cluster, name string) (shard.SnapshotMeta, io.Reader, error) {
	key := format.ObjectKey(cluster, name)
	meta, r, err := shard.ReadSnapshot(body, key)
	if err != nil {
		return meta, nil, err
	}

	if named, err := format.ParseName(name); err == nil && (uint32(meta.Shard) != named.Shard || meta.Index != named.Number) {
		return meta, nil, fmt.Errorf("%s: found a snapshot of shard %d at %d: %w", key, meta.Shard, meta.Index, format.ErrCorrupt)
	}
	return meta, r, nil
}

// objectFile reads an object front to back, with large requests whatever is asked for.
// One goroutine uses it.
type objectFile struct {
	ctx   context.Context
	store object.Store
	key   string

	at   int64 // of piece
	room []byte
	have []byte
}

// ReadAt implements io.ReaderAt.
func (f *objectFile) ReadAt(p []byte, at int64) (n int, err error) {
	for n < len(p) {
		if from := at + int64(n) - f.at; from >= 0 && from < int64(len(f.have)) {
			n += copy(p[n:], f.have[from:])
			continue
		}
		if f.room == nil {
			f.room = make([]byte, readFirst)
		} else if len(f.have) == readFirst {
			f.room = make([]byte, readAtOnce)
		}
		f.at, f.have = at+int64(n), nil
		got, err := f.store.GetRange(f.ctx, f.key, f.at, f.room)
		if errors.Is(err, object.ErrRange) || err == nil && got == 0 {
			return n, io.EOF
		}
		if err != nil {
			return n, err
		}
		f.have = f.room[:got]
	}
	return n, nil
}
