package disk

import (
	"context"
	"errors"
	"fmt"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
	"thermocline/wal/vfs"
)

const (
	// SealedQueueBytes bounds the uploads that wait. The queue has a bound for each class, so
	// that a replay cannot crowd out what was sealed. An empty queue takes a fill of any size.
	SealedQueueBytes  = 132 << 20
	fetchedQueueBytes = 60 << 20
	// QueueBytes is the memory of the fills that wait for the disk.
	QueueBytes = SealedQueueBytes + fetchedQueueBytes
	// fillsMax is as many as the queue can have, since each counts for chargeMin at least.
	fillsMax = QueueBytes / chargeMin

	// writeBytes is the most that a sync of the log finds ahead of it.
	writeBytes = 512 << 10
	// restFactor leaves the log three quarters of the disk's time.
	restFactor = 3
	// logIdleAfter is how long a log must have been left alone before the cache takes all of the disk's time.
	logIdleAfter = 100 * time.Millisecond
)

var queueBytes = [classes]int64{fetched: fetchedQueueBytes, sealed: SealedQueueBytes}

// A Fill is a range of a segment that is offered to the cache.
type Fill struct {
	// Key names the segment below the cluster's prefix, and Body has its bytes from At on.
	Key  string
	At   int64
	Body object.Body
	// Release is called once, when the cache has done with Body.
	Release func()
	// Stored is a time at which the segment had not been deleted yet.
	Stored time.Time
	// Sealed says that Body is a whole segment that was built here, which must have the
	// checksum CRC32C. The caller has verified any other.
	Sealed bool
	CRC32C uint32
}

func (f *Fill) class() class {
	if f.Sealed {
		return sealed
	}
	return fetched
}

func (f *Fill) charge() int64 { return max(f.Body.Size(), chargeMin) }

// Offer queues a fill, or releases it if there is no room. It never waits.
func (c *Cache) Offer(fill Fill) {
	c.mu.Lock()
	queued := c.queued[fill.class()]
	skipped := !c.open || queued > 0 && queued+fill.charge() > queueBytes[fill.class()]
	if skipped {
		c.stats.Skipped += fill.Body.Size()
	} else {
		c.queued[fill.class()] += fill.charge()
		c.fills <- &fill
	}

	if fill.Sealed {
		if skipped {
			c.noteSkipped(&fill)
		}
		c.backlog.offered += fill.charge()
	}
	c.mu.Unlock()

	if skipped {
		fill.Release()
	}
}

// settle ends a fill that was queued.
func (c *Cache) settle(fill *Fill, written bool) {
	c.mu.Lock()
	c.queued[fill.class()] -= fill.charge()
	if written {
		c.stats.Written += fill.Body.Size()
	} else {
		c.stats.Skipped += fill.Body.Size()
	}
	c.mu.Unlock()

	fill.Release()
}

// keep makes a file of a fill, and tells whether it has.
func (o *owner) keep(ctx context.Context, fill *Fill) bool {
	segment, err := format.ParseName(fill.Key)
	if err != nil || time.Since(fill.Stored) > o.o.Lease/2 {
		return false
	}

	o.sequence++
	f := newFile(o.sequence, fill.class(), segment, fill.At, fill.Body.Size())
	f.leased = fill.Stored
	f.uploaded = fill.Stored
	if !o.admit(f) {
		return false
	}

	err = o.write(ctx, f, fill)
	if err != nil && ctx.Err() == nil && !errors.Is(err, errEvicted) {
		o.fail("writing to the cold cache failed: these records will be read from the store", err)
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	f.complete = err == nil
	if err != nil {
		o.files.drop(f)
	}
	return err == nil
}

// admit makes room for a file. It enters the catalog before it exists, so that no crash of a
// write leaves a file that nobody removes.
func (o *owner) admit(f *file) bool {
	if f.class == sealed && f.charge() > o.o.Bytes/2 {
		o.warn("the cold cache is too small for an upload: raise cold.disk.bytes", fmt.Errorf("expected at least %d bytes, found %d", 2*f.charge(), o.o.Bytes))
	}

	limit := o.limit()
	if f.charge() > limit/2 || !o.removeDropped() {
		return false
	}

	o.mu.Lock()
	o.files.add(f)
	o.files.shrink(limit)
	o.mu.Unlock()

	removed := o.removeDropped()

	o.mu.Lock()
	defer o.mu.Unlock()
	if !removed {
		o.files.drop(f)
	}
	return f.place != nil
}

func (o *owner) write(ctx context.Context, f *file, fill *Fill) (err error) {
	// Somebody may have removed the directory to free the room.
	if err := o.o.FS.MkdirAll(o.o.Dir); err != nil {
		return err
	}
	out, err := o.o.FS.Create(o.path(f.name))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()

	write := func(p []byte, position int64) error {
		_, err := out.WriteAtv([][]byte{p}, position)
		return err
	}

	// Consumers that are a little behind will come for a sealed segment. Hardly anybody reads a fetched range again soon.
	if cached, ok := out.(vfs.PageCached); ok && fill.Sealed {
		write = cached.WriteThrough
		defer func() { f.stamp = stampOf(out) }()
	}

	var sums []byte
	var whole uint32
	for position := int64(0); position < f.length; position += writeBytes {
		if !o.stillFits(f) {
			return errEvicted
		}

		data := o.buf[:min(writeBytes, f.length-position)]
		if err := readFull(fill.Body, data, position); err != nil {
			return err
		}

		sums = f.appendChecksums(sums, position, data)
		if fill.Sealed {
			whole = format.UpdateChecksum(whole, data)
		}

		if err := o.writePages(ctx, write, position, data); err != nil {
			return err
		}
	}

	// Without its checksums, the file passes no read.
	if fill.Sealed && whole != fill.CRC32C {
		return fmt.Errorf("%s: expected checksum %08x, found %08x in memory", fill.Key, fill.CRC32C, whole)
	}
	return o.writePages(ctx, write, f.checksumsAt(), sums)
}

var errEvicted = errors.New("the file was evicted while it was written")

// stillFits gives room back during a long write, and tells whether the file that is being written may stay.
func (o *owner) stillFits(f *file) bool {
	select {
	case <-o.volume.C:
		o.fit()
	default:
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	return f.place != nil
}

var zeroes [PageBytes]byte

// writePages writes data and zeroes up to the end of a page, and then leaves the disk to the log for a while.
func (o *owner) writePages(ctx context.Context, write func([]byte, int64) error, position int64, data []byte) error {
	padding := roundUp(int64(len(data)), PageBytes) - int64(len(data))
	data = append(data, zeroes[:padding]...)

	began := time.Now()
	if err := write(data, position); err != nil {
		return err
	}

	if o.logIsBusy() {
		sleep.For(ctx, min(restFactor*time.Since(began), lookEvery))
	}
	return ctx.Err()
}

// logIsBusy tells whether a log on this volume has been written lately.
func (o *owner) logIsBusy() bool {
	if o.o.LogEnd == nil {
		return false
	}

	if end := o.o.LogEnd(); end != o.logEnd {
		o.logEnd = end
		o.logWritten = time.Now()
	}
	return time.Since(o.logWritten) < logIdleAfter
}
