package disk

import (
	"context"
	"log/slog"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"thermocline/tiering/format"
	"thermocline/wal/vfs"
)

const (
	// closeWithin is how long Close waits for a disk that hangs.
	closeWithin = 5 * time.Second
	// warnEvery keeps a broken disk from filling the log.
	warnEvery = time.Minute
)

// Options say where a Cache is, and what it may take.
type Options struct {
	FS  vfs.FS
	Dir string
	// Bytes bounds the files.
	Bytes int64
	// Reserve is how many bytes must stay free on the volume. It may be nil.
	Reserve func() int64
	// LogEnd changes whenever the log is written. It is nil unless the log is on the same volume.
	LogEnd func() int64
	// Lease is how long a file stays after the store was last known to have its segment.
	Lease time.Duration
	// RecentUploads keeps only sealed segments, and each for one lease. Such a cache sends a HEAD
	// only after a start, and reads its files only for consumers.
	RecentUploads bool
}

// Stats is a snapshot of a Cache's counters.
type Stats struct {
	// Bytes is what the files count for, and Limit what they may. That is less than
	// Options.Bytes on a volume that is short of room.
	Bytes, Limit int64
	// Read and Written are bytes of segments. Skipped ones were offered and not written then.
	Read, Written, Skipped int64
	// Sent is the part of Read that has gone from the page cache to consumers.
	Sent int64
	// Damaged counts files that were dropped for their contents, and Failures the disk's errors and late reads.
	Damaged, Failures int64
}

// Store is what a Cache asks of the object store.
type Store struct {
	// Head asks for a segment. Its error wraps object.ErrNotFound if that is gone.
	Head func(ctx context.Context, key string) error
	// Get reads a whole segment into p.
	Get func(ctx context.Context, key string, p []byte) error
}

// Cache is the files of one directory. All methods are safe for concurrent use.
type Cache struct {
	o       Options
	store   Store
	log     *slog.Logger
	started time.Time

	stop context.CancelFunc
	work sync.WaitGroup

	fills chan *Fill
	// dropped tells the directory's owner that files are to be removed.
	dropped chan struct{}
	// skipped tells the backfill that the backlog has grown.
	skipped chan struct{}
	// buffers has one for each read that may begin, and late counts the reads that were left behind.
	buffers chan []byte
	late    atomic.Int64
	// sealedOpen counts the Sealed files until they are closed. released has room for them all.
	sealedOpen atomic.Int64
	released   chan vfs.File

	mu      sync.Mutex
	files   catalog
	backlog backlog
	open    bool           // The directory has been listed, and fills are taken.
	queued  [classes]int64 // bytes in fills
	openErr error          // why it is not open
	stats   Stats
	warning time.Time // of the last one
}

// Open returns a cache at once, which is empty until it has read its directory. Close ends it.
func Open(o Options, store Store, log *slog.Logger) *Cache {
	ctx, stop := context.WithCancel(context.Background())
	c := &Cache{
		o: o, store: store, log: log, started: time.Now(), stop: stop, skipped: make(chan struct{}, 1),
		fills: make(chan *Fill, fillsMax), dropped: make(chan struct{}, 1), buffers: make(chan []byte, readsMax),
		released: make(chan vfs.File, sealedOpenMax), files: catalog{bySegment: map[format.Name][]*file{}},
	}

	for range readsMax {
		c.buffers <- make([]byte, readBytes)
	}

	c.work.Go(func() { (&owner{Cache: c}).run(ctx) })
	c.work.Go(func() { c.closeReleased(ctx) })
	c.work.Go(func() { c.backfill(ctx) })
	return c
}

// Close ends the goroutines, and keeps the files. No Read may be under way or follow.
func (c *Cache) Close() {
	c.stop()

	ended := make(chan struct{})
	go func() {
		c.work.Wait()
		close(ended)
	}()

	select {
	case <-ended:
	case <-time.After(closeWithin):
		c.log.Warn("the disk of the cold cache does not respond: the broker stops without waiting for it")
	}
}

// Stats returns a snapshot of the counters.
func (c *Cache) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()

	stats := c.stats
	stats.Bytes = c.files.held()
	return stats
}

// OpenError returns why the cache's directory cannot be used, or nil.
func (c *Cache) OpenError() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.openErr
}

// Forget drops all files of a segment.
func (c *Cache) Forget(key string) {
	segment, err := format.ParseName(key)
	if err != nil {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.files.dropSegment(segment)
	c.wakeOwner()
}

func (c *Cache) wakeOwner() {
	select {
	case c.dropped <- struct{}{}:
	default: // It has been told already.
	}
}

func (c *Cache) path(name string) string { return path.Join(c.o.Dir, name) }

// fail counts an error of the disk.
func (c *Cache) fail(what string, err error) {
	c.mu.Lock()
	c.stats.Failures++
	c.mu.Unlock()

	c.warn(what, err)
}

func (c *Cache) warn(what string, err error) {
	c.mu.Lock()
	due := c.warning.IsZero() || time.Since(c.warning) >= warnEvery
	if due {
		c.warning = time.Now()
	}
	c.mu.Unlock()

	if due {
		c.log.Warn(what, "error", err)
	}
}
