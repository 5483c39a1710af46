package index

import (
	"context"
	"errors"
	"sync"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// Reader reads the store. All methods are safe for concurrent use.
type Reader struct {
	*scope
	link    *link
	catalog *catalog
	data    *dataCache
	ahead   *readAhead
}

// scope is what a Reader's parts share: options, counters, and their end.
type scope struct {
	o     Options
	count counters

	life     context.Context
	cancel   context.CancelCauseFunc
	spawning sync.Mutex // nothing is spawned once life has ended
	wg       sync.WaitGroup
}

// spawn runs fn on a goroutine that Close waits for; false when closed.
func (s *scope) spawn(fn func()) bool {
	s.spawning.Lock()
	defer s.spawning.Unlock()
	if s.life.Err() != nil {
		return false
	}
	s.wg.Go(fn)
	return true
}

// close ends the goroutines, and waits for them.
func (s *scope) close() {
	s.spawning.Lock()
	s.cancel(ErrClosed)
	s.spawning.Unlock()
	s.wg.Wait()
}

func (s *scope) fail(key string, at int64, p []byte, err error) error {
	if s.o.Missing != nil && errors.Is(err, object.ErrNotFound) {
		s.o.Missing(key)
	}
	return &ObjectError{Key: format.ObjectKey(s.o.Cluster, key), At: at, Bytes: len(p), Err: err}
}

// NewReader returns a reader; Close ends it.
func NewReader(store object.Store, o Options) *Reader {
	s := &scope{o: o.withDefaults()}
	s.life, s.cancel = context.WithCancelCause(context.Background())
	r := &Reader{scope: s}
	r.link = &link{scope: s, store: store, conns: newTurns(int64(s.o.Connections)), hanging: hangingObjects{gates: map[string]*gate{}}}
	r.catalog = &catalog{scope: s, link: r.link, dirs: newCache(s, s.o.DirectoryBytes), blocks: newCache(s, s.o.BlockBytes)}
	r.data = newDataCache(r.link, new(Pace))
	r.data.disk = r.openDisk()
	r.catalog.disk = r.data.disk
	r.link.room = r.data
	r.ahead = &readAhead{Reader: r, streams: newTable[streamKey, stream](streamsMax), listed: make(chan struct{}, 1)}
	s.spawn(r.ahead.run)
	return r
}

// Pace is how fast cold work may go on, for whoever decides about it.
func (r *Reader) Pace() *Pace { return r.data.fetching.Pace }

// Close ends every GET and waits for the goroutines. Data that has been
// returned stays valid.
func (r *Reader) Close() {
	r.close()
	if r.data.disk != nil {
		r.data.disk.Close()
	}
}

// Stats returns a snapshot of the counters.
func (r *Reader) Stats() Stats {
	c := &r.count
	return Stats{
		Gets: c.gets.Load(), GetBytes: c.getBytes.Load(), Failures: c.failures.Load(), Hedged: c.hedged.Load(), Reads: c.reads.Load(), Delivered: c.delivered.Load(),
		Hits: c.hits.Load(), Shared: c.shared.Load(), Misses: c.misses.Load(), Ahead: c.ahead.Load(), AheadUnused: c.aheadUnused.Load(),
		IndexHits: c.indexHits.Load(), IndexMisses: c.indexMisses.Load(),
		DataBytes: r.data.held(), BlockBytes: r.catalog.blocks.held(), DirectoryBytes: r.catalog.dirs.held(), Streams: r.ahead.traffic.streams(time.Now()), Waiting: r.data.waiting(),
		Pace: r.Pace().Load(), Disk: r.data.diskStats(),
	}
}

// Warm loads the directories of a manifest's level 0 that are not there yet: a
// broker calls it at start and after commits, off the path of fetches.
func (r *Reader) Warm(ctx context.Context, m *format.Manifest) error {
	dirs, err := r.catalog.levelZero(ctx, m, 0)
	for _, d := range dirs {
		if err == nil {
			err = d.unreadable
		}
	}
	return err
}

// Learn takes the directory of a segment that this broker has just committed,
// from the segment's last FooterLen bytes, so that no GET is needed for it.
func (r *Reader) Learn(row format.SegmentRow, tail []byte) error {
	d, size, err := parseDirectory(&row, tail)
	if err != nil {
		return err
	}
	r.catalog.dirs.put(cacheKey{object: row.Key}, d, size)
	return nil
}
