package index

import (
	"bytes"
	"context"
	"time"

	"thermocline/index/internal/disk"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/vfs"
)

// DiskOptions say where the cache on the local disk is, and what it may take.
type DiskOptions = disk.Options

// DiskStats is a snapshot of the counters of the cache on the local disk.
type DiskStats = disk.Stats

// DiskQueueBytes is the memory of what waits to be written to the cache on the local disk.
const DiskQueueBytes = disk.QueueBytes

// DiskUploadsQueueBytes takes its place for a cache that has DiskOptions.RecentUploads.
const DiskUploadsQueueBytes = disk.SealedQueueBytes

// DiscardDisk removes the files of a cache on the local disk that has been turned off.
func DiscardDisk(fs vfs.FS, dir string) error { return disk.Discard(fs, dir) }

// openDisk returns nil if the options give the cache no room.
func (r *Reader) openDisk() *disk.Cache {
	if r.o.Disk.Bytes <= 0 {
		return nil
	}

	head := func(ctx context.Context, key string) error {
		_, err := r.link.store.Head(ctx, format.ObjectKey(r.o.Cluster, key))
		return err
	}
	return disk.Open(r.o.Disk, disk.Store{Head: head, Get: r.backfill}, r.o.Logger)
}

// backfill reads a whole segment for the cache on the local disk, which checks it. It gives way to producers as a replay does.
func (r *Reader) backfill(ctx context.Context, key string, p []byte) error {
	unchecked := func([]byte) error { return nil }

	for at, end := int64(0), int64(len(p)); at < end; {
		if !r.data.fetching.wait(ctx) {
			return ctx.Err()
		}

		size := min(r.data.getSize(), end-at)
		r.data.fetching.Spend(size)
		r.Pace().Backfilled.Add(size)

		if err := r.link.getOn(ctx, r.link.dataConnection(), key, at, p[at:at+size], false, unchecked); err != nil {
			return err
		}
		at += size
	}
	return nil
}

// Keep offers a segment that this broker has just committed to the cache on the local disk. It does
// not wait, and calls release when it has done with the body. The store had the segment at the time stored.
func (r *Reader) Keep(row format.SegmentRow, body object.Body, stored time.Time, release func()) {
	if r.data.disk == nil {
		release()
		return
	}
	r.data.disk.Offer(disk.Fill{Key: row.Key, Body: body, Release: release, Stored: stored, Sealed: true, CRC32C: row.CRC32C})
}

// DiskOverdue is for how long the cache on the local disk has had a file that may be of a deleted segment,
// beyond what DiskOptions.Lease allows. It is 0 if there is none. It returns false without such a cache.
func (r *Reader) DiskOverdue() (time.Duration, bool) {
	if r.data.disk == nil {
		return 0, false
	}
	return r.data.disk.Overdue(), true
}

// DiskError returns why the cache on the local disk cannot use its directory, or nil.
func (r *Reader) DiskError() error {
	if r.data.disk == nil {
		return nil
	}
	return r.data.disk.OpenError()
}

func (c *dataCache) diskStats() DiskStats {
	if c.disk == nil {
		return DiskStats{}
	}
	return c.disk.Stats()
}

// fromStore marks a piece that must come from the store. Such a piece has a place of its own in
// memory, so it never gets the bytes that a consumer's read has taken from the disk.
func (c *dataCache) fromStore(x piece) piece {
	x.fromStore = c.disk != nil
	return x
}

// read fills p with bytes of a segment that pass the check: from the disk if that has all of them, and else from the store.
func (cat *catalog) read(ctx context.Context, key string, at int64, p []byte, check func([]byte) error) error {
	if cat.disk != nil {
		local := make([]byte, len(p)) // A read that is left behind keeps its buffer.
		if from, to, err := cat.disk.Read(key, at, local); err == nil && from == to {
			if copy(p, local); check(p) == nil {
				return nil
			}
		}
	}
	return cat.link.get(ctx, key, at, p, check)
}

// fill brings a span's bytes, from the disk as far as that has them. verify checks the whole buffer.
func (c *dataCache) fill(s *span, conn *connection, verify func() error) error {
	first := &s.pieces[0]
	at := int64(first.Position)
	if c.disk == nil || first.fromStore {
		return c.link.getOn(s.ctx, conn, first.key, at, s.buf, len(s.pieces) > 1, func([]byte) error { return verify() })
	}

	from, to, err := c.disk.Read(first.key, at, s.buf)
	if err != nil { // The read that was left behind keeps the buffer.
		s.buf, s.memory = c.buffers.get(at, int64(len(s.buf)))
	}

	err = c.fillRest(s, conn, from, to, verify)
	if !damaged(err) || to-from == len(s.buf) {
		return err
	}

	// Only bytes that have all come from the store may call an object damaged.
	c.disk.Forget(first.key)
	return c.fillRest(s, conn, 0, len(s.buf), verify)
}

// fillRest fetches what a span's buffer lacks, and offers that to the disk.
func (c *dataCache) fillRest(s *span, conn *connection, from, to int, verify func() error) error {
	s.local = from == to
	if s.local {
		conn.leave()
		return verify()
	}

	key := s.pieces[0].key
	at := int64(s.pieces[0].Position) + int64(from)
	asked := time.Now()
	err := c.link.getOn(s.ctx, conn, key, at, s.buf[from:to], len(s.pieces) > 1, func([]byte) error { return verify() })
	if err != nil || c.o.Disk.RecentUploads {
		return err
	}
	if to = min(to, s.verified()); to <= from {
		return nil
	}

	// The disk holds the memory and not the span, so one that hangs takes none of the consumers' room.
	kept, memory := s.buf, s.memory
	if to-from < len(s.buf) { // Its queue counts only the bytes that it is offered.
		kept, memory = bytes.Clone(s.buf[from:to]), nil
	}

	memory.hold()
	c.disk.Offer(disk.Fill{Key: key, At: at, Body: bytes.NewReader(kept), Release: memory.release, Stored: asked})
	return nil
}
