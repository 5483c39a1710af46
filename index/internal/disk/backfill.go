package disk

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

const (
	// skippedMax bounds the uploads that wait for a backfill.
	skippedMax = 4096
	// backfillPause is how long no upload must have been skipped before a backfill begins, and the pause after one that has failed.
	backfillPause = time.Second
	// backfillPoll is how often a backfill that waits checks the queue.
	backfillPoll = 100 * time.Millisecond
	// backfillWithin bounds the time for which a slow store holds room in the queue.
	backfillWithin = time.Minute
)

// A skippedUpload is a sealed segment that has found the queue full.
type skippedUpload struct {
	key    string
	size   int64
	crc32c uint32
	stored time.Time
	// position is backlog.offered before this upload.
	position int64
}

func (u *skippedUpload) charge() int64 { return max(u.size, chargeMin) }

// backlog has the uploads that a burst has kept out of the cache. The cache's mutex guards it.
type backlog struct {
	// uploads has the newest at the end.
	uploads []skippedUpload
	// offered counts the bytes of all uploads, skipped or not.
	offered     int64
	lastSkipped time.Time
}

// noteSkipped adds an upload to the backlog. The caller holds the mutex.
func (c *Cache) noteSkipped(fill *Fill) {
	// A backfill holds the whole segment in memory, of which the queue has only so much.
	if fill.Body.Size() > SealedQueueBytes {
		return
	}

	b := &c.backlog
	if len(b.uploads) == skippedMax {
		b.uploads = b.uploads[1:]
	}

	upload := skippedUpload{key: fill.Key, size: fill.Body.Size(), crc32c: fill.CRC32C, stored: fill.Stored, position: b.offered}
	b.uploads = append(b.uploads, upload)
	b.lastSkipped = time.Now()

	select {
	case c.skipped <- struct{}{}:
	default: // It has been told already.
	}
}

// backfill reads skipped uploads from the store, one at a time, until ctx ends.
func (c *Cache) backfill(ctx context.Context) {
	for {
		select {
		case <-c.skipped:
			c.drainBacklog(ctx)
		case <-ctx.Done():
			return
		}
	}
}

func (c *Cache) drainBacklog(ctx context.Context) {
	for ctx.Err() == nil {
		upload, remaining := c.nextSkipped()
		switch {
		case !remaining:
			return
		case upload == nil:
			sleep.For(ctx, backfillPoll)
		case !c.backfillOne(ctx, upload):
			sleep.For(ctx, backfillPause)
		}
	}
}

// nextSkipped takes the newest upload from the backlog, and reserves its room in the queue.
// It returns nil while the disk has other uploads to write.
func (c *Cache) nextSkipped() (_ *skippedUpload, remaining bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	b := &c.backlog
	if len(b.uploads) == 0 {
		return nil, false
	}
	newest := b.uploads[len(b.uploads)-1]

	// Uploads are sure of half of the room. One from before that might be evicted at once.
	outdated := b.offered-newest.position > c.stats.Limit/2
	if outdated || time.Since(newest.stored) > c.o.Lease/2 {
		b.uploads = nil
		return nil, false
	}
	if c.queued[sealed] > 0 || time.Since(b.lastSkipped) < backfillPause {
		return nil, true
	}

	b.uploads = b.uploads[:len(b.uploads)-1]
	c.queued[sealed] += newest.charge()
	return &newest, true
}

// backfillOne queues an upload from the store, and tells whether it has. It gets one attempt.
func (c *Cache) backfillOne(ctx context.Context, u *skippedUpload) bool {
	body, err := c.readBack(ctx, u)
	if err != nil && ctx.Err() == nil {
		c.warn("reading a skipped upload back into the cold cache failed: consumers will read it from the store", err)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil || !c.open {
		c.queued[sealed] -= u.charge()
		return false
	}

	// The lease counts from the upload, so that the file leaves with those around it.
	c.fills <- &Fill{Key: u.key, Body: bytes.NewReader(body), Release: func() {}, Stored: u.stored, Sealed: true, CRC32C: u.crc32c}
	return true
}

func (c *Cache) readBack(ctx context.Context, u *skippedUpload) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, backfillWithin)
	defer cancel()

	body := make([]byte, u.size)
	if err := c.store.Get(ctx, u.key, body); err != nil {
		return nil, err
	}

	// The write checks the sum too, but it would blame this machine for the store's damage.
	if found := object.CRC32C(body); found != u.crc32c {
		return nil, fmt.Errorf("%s: expected checksum %08x, found %08x in the store's response", u.key, u.crc32c, found)
	}
	return body, nil
}
