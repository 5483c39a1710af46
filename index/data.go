package index

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"thermocline/index/internal/disk"
	"thermocline/tiering/format"
)

// dataCache holds the bytes of extents, in spans: one GET, contiguous pieces of
// one segment. Bytes are reserved before a GET begins and given back when the
// span is dropped, so used never exceeds max (but for one span larger than
// max, which is admitted when nothing else is held).
//
// A loaded span is in exactly one list, by what is known of its future:
// passed (a sequential reader has been through), kept (read, not to its end),
// or ahead (half or more is yet to be read). A span that is loading, or held by a
// reader, is never dropped.
type dataCache struct {
	*scope
	link    *link
	disk    *disk.Cache // nil if there is none
	streams *streams
	max     int64
	// work admits checksums: half of the processors stay free for others.
	work *semaphore.Weighted
	// fetching is what GETs of data bring: read-ahead keeps to the pace.
	fetching Meter

	mu     sync.Mutex
	used   int64
	unread int64 // bytes fetched for streams, or being so, that nobody has read
	pieces map[pieceKey]slot
	passed list.List // of *span; each list: oldest at the back
	spare  list.List // passed ones that the local disk has too
	kept   list.List
	ahead  list.List
	queue  list.List // of chan struct{}: who waits for room, first come first served
	// loading are the spans that are under way.
	loading map[*span]bool
	buffers buffers
}

type pieceKey struct {
	object    string
	at        uint32
	fromStore bool
}

// slot is where a piece is: part n of a span.
type slot struct {
	s *span
	n int
}

type span struct {
	pieces  []piece
	ends    []pieceEnd // of each piece; set when loaded
	buf     []byte
	memory  *pooled       // has buf
	done    chan struct{} // closed when loaded or failed
	err     error
	charge  int64
	purpose purpose
	ctx     context.Context // of the download
	cancel  context.CancelFunc
	// local tells that all of buf has come from the local disk; set when loaded.
	local bool

	// Under the cache's mutex.
	open   bool // it waits for a connection, and may be merged with others
	loaded bool
	refs   int
	unread int64                         // its part of dataCache.unread
	seen   []struct{ begun, whole bool } // of each piece
	fresh  int                           // pieces that nobody has begun to read
	left   int                           // pieces that nobody has read to the end
	list   *list.List
	elem   *list.Element
	since  time.Time
}

// purpose is what a span is fetched for.
type purpose uint8

const (
	forRead   purpose = iota // one read, which gets these pieces and no others
	forStream                // a sequential reader that waits
	forLater                 // sequential readers that will come
)

// lateLook is how often one who waits for room looks for downloads that hang.
const lateLook = 250 * time.Millisecond

func newDataCache(l *link, s *streams) *dataCache {
	return &dataCache{
		scope: l.scope, link: l, streams: s, max: l.o.DataBytes, pieces: map[pieceKey]slot{}, loading: map[*span]bool{},
		work: semaphore.NewWeighted(max(int64(runtime.GOMAXPROCS(0)/2), 1)), fetching: Meter{Pace: &s.pace},
	}
}

func (c *dataCache) waiting() int64 { c.mu.Lock(); defer c.mu.Unlock(); return int64(c.queue.Len()) }

func (c *dataCache) held() int64 { c.mu.Lock(); defer c.mu.Unlock(); return c.used }

func (p *piece) dataKey() pieceKey { return pieceKey{p.key, p.Position, p.fromStore} }

// known tells whether a piece is loaded or is being so.
func (c *dataCache) known(p *piece) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, ok := c.pieces[p.dataKey()]
	return ok
}

// has tells whether a piece is loaded.
func (c *dataCache) has(p *piece) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, ok := c.pieces[p.dataKey()]
	return ok && s.s.loaded
}

// pin is a piece held for reading.
type pin struct {
	c *dataCache
	s *span
	n int
}

func (p pin) bytes() []byte {
	first := p.s.pieces[0].Position
	e := &p.s.pieces[p.n]
	from := int(e.Position - first)
	return p.s.buf[from : from+int(e.Length) : from+int(e.Length)]
}

// end is the offset after the piece's last batch.
func (p pin) end() int64 { return p.s.ends[p.n].next }

// pieceEnd is what a piece's bytes have told: the offset after its last batch, and
// whether any belongs to a transaction.
type pieceEnd struct {
	next          int64
	transactional bool
}

// pin returns group[0], waiting for it, and starts a GET of the whole group if
// it is not known. The others must follow it contiguously and not be known. With
// the error of a GET comes its span, which is not held.
func (c *dataCache) pin(ctx context.Context, group []piece, why purpose) (pin, error) {
	var turn *list.Element
	for {
		c.mu.Lock()
		if s, ok := c.pieces[group[0].dataKey()]; ok {
			s.s.refs++
			if s.s.loaded {
				c.count.hits.Add(1)
			} else {
				c.count.shared.Add(1)
			}
			c.leave(turn)
			c.mu.Unlock()
			return c.await(ctx, s)
		}
		s := newSpan(group, why)
		if c.queue.Front() == turn && c.room(s.charge, true) { // both nil: nobody waits
			s.refs++
			c.register(s)
			c.leave(turn)
			c.mu.Unlock()
			c.count.misses.Add(1)
			if !c.spawn(func() { c.demand(s) }) {
				c.finish(s, ErrClosed)
			}
			return c.await(ctx, slot{s, 0})
		}
		if turn == nil {
			turn = c.queue.PushBack(make(chan struct{}, 1))
		}
		c.giveUpLate()
		c.mu.Unlock()
		select {
		case <-turn.Value.(chan struct{}):
		case <-time.After(lateLook):
		case <-c.life.Done():
			c.mu.Lock()
			c.leave(turn)
			c.mu.Unlock()
			return pin{}, ErrClosed
		case <-ctx.Done():
			c.mu.Lock()
			c.leave(turn)
			c.mu.Unlock()
			return pin{}, fmt.Errorf("index: %s: waiting for room in the data cache: %w", group[0].key, context.Cause(ctx))
		}
	}
}

// pinSound is pin, and does not fail for damage to what was fetched together with
// the piece: by this group, or by somebody's read-ahead.
func (c *dataCache) pinSound(ctx context.Context, group []piece, why purpose) (pin, error) {
	for {
		p, err := c.pin(ctx, group, why)
		if errors.Is(err, errMerged) {
			why = forRead // the larger GET may have failed already: the next one is not merged
			continue
		}
		if err == nil || !damaged(err) || ctx.Err() != nil || p.s == nil || len(p.s.pieces) == 1 {
			return p, err
		}
		group, why = group[:1], forRead
	}
}

// leave gives up a place in the queue; the next one then tries.
func (c *dataCache) leave(turn *list.Element) {
	if turn != nil {
		c.queue.Remove(turn)
		c.wake()
	}
}

// wake tells the first who waits that room may have come.
func (c *dataCache) wake() {
	if e := c.queue.Front(); e != nil {
		select {
		case e.Value.(chan struct{}) <- struct{}{}:
		default: // told already
		}
	}
}

// pinLoaded returns a piece if it is there.
func (c *dataCache) pinLoaded(p *piece) (pin, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, ok := c.pieces[p.dataKey()]
	if !ok || !s.s.loaded {
		return pin{}, false
	}
	s.s.refs++
	c.count.hits.Add(1)
	return pin{c, s.s, s.n}, true
}

func (c *dataCache) await(ctx context.Context, s slot) (pin, error) {
	select {
	case <-s.s.done:
	case <-ctx.Done():
		c.unpin(s.s)
		return pin{}, fmt.Errorf("index: %s: %w", s.s.pieces[0].key, context.Cause(ctx))
	}
	if s.s.err != nil {
		c.unpin(s.s)
		return pin{s: s.s}, s.s.err
	}
	return pin{c, s.s, s.n}, nil
}

// prefetch begins a GET of about size for a piece that nobody waits for yet, on conn, which
// it takes over; false when there is no room.
func (c *dataCache) prefetch(conn *connection, x piece, size int64) bool {
	near := c.streams.near(&x)
	c.mu.Lock()
	var s *span
	_, known := c.pieces[x.dataKey()]
	if !known {
		s = c.merge(part{pieces: []piece{x}}, near, size)
	}
	c.mu.Unlock()
	if s != nil {
		// Spent here and not by the new goroutine, or read-ahead would begin any number of GETs before that runs.
		c.fetching.Spend(s.charge)
		if c.spawn(func() { c.load(s, conn) }) {
			return true
		}
		c.finish(s, ErrClosed)
	}
	conn.leave()
	return known
}

// demand loads a span that somebody waits for, once it has a connection, unless another
// GET has taken it along by then.
func (c *dataCache) demand(s *span) {
	conn, first := &connection{of: c.link.conns, data: true}, &s.pieces[0]
	defer conn.leave()
	if err := c.link.connect(s.ctx, conn); err != nil {
		c.finish(s, c.fail(first.key, int64(first.Position), nil, err))
		return
	}
	var near []piece
	if s.purpose == forStream {
		near = c.streams.near(first)
	}
	c.mu.Lock()
	if s.open {
		s.open = false
		s = cmp.Or(c.merge(part{s.pieces, s}, near, c.getSize()), s)
	}
	wanted := c.loading[s]
	c.mu.Unlock()
	if wanted {
		c.fetching.Spend(s.charge)
		c.load(s, conn)
	}
}

// getSize is the size of a replay's GETs. Under a Pace they are small, so that the work for one delays no producer for long.
func (c *dataCache) getSize() int64 {
	size := c.link.speed.getSize()
	if rate := c.fetching.Pace.Load(); rate > 0 {
		return min(size, max(rate/pacedGetsPerSecond, firstReadAhead))
	}
	return size
}

func newSpan(group []piece, why purpose) *span {
	s := &span{pieces: group, done: make(chan struct{}), purpose: why, open: why == forStream, fresh: len(group), left: len(group)}
	for i := range group {
		s.charge += int64(group[i].Length)
	}
	s.charge = max(bufferBytes(s.charge), chargeMin)
	return s
}

// setUnread notes how many of a span's pieces streams have yet to come for.
func (c *dataCache) setUnread(s *span, pieces int) {
	if s.purpose != forRead {
		c.unread -= s.unread
		s.unread = s.charge * int64(pieces) / int64(len(s.pieces))
		c.unread += s.unread
	}
}

// register takes a span's bytes, for which there is room, and makes its pieces known.
func (c *dataCache) register(s *span) {
	c.used += s.charge
	c.setUnread(s, s.fresh)
	s.ctx, s.cancel = context.WithCancel(c.life) // what bounds it is a time in which nothing comes
	for i := range s.pieces {
		if _, taken := c.pieces[s.pieces[i].dataKey()]; !taken {
			c.pieces[s.pieces[i].dataKey()] = slot{s, i}
		}
	}
	s.seen = make([]struct{ begun, whole bool }, len(s.pieces))
	s.since = time.Now()
	c.loading[s] = true
}

// giveUpLate ends downloads that nobody waits for and that take much longer than they
// should, so that objects that hang do not keep the room of others. It comes back as
// they end.
func (c *dataCache) giveUpLate() {
	for s := range c.loading {
		if s.refs == 0 && time.Since(s.since) > 2*c.link.speed.should(int(s.charge)) {
			s.cancel()
			s.open = false
			c.unname(s) // nobody joins it any more
		}
	}
}

// unname makes a span's pieces unknown.
func (c *dataCache) unname(s *span) {
	for i := range s.pieces {
		if k := s.pieces[i].dataKey(); c.pieces[k].s == s {
			delete(c.pieces, k)
		}
	}
}

// roomAhead is room for read-ahead, which has its share, and none while others wait for room.
func (c *dataCache) roomAhead(n int64) bool {
	for _, l := range []*list.List{&c.ahead, &c.kept} {
		for e := l.Back(); e != nil && c.unread+n > c.o.aheadBytes(); {
			x := e.Value.(*span)
			if time.Since(x.since) <= aheadStale {
				break
			}
			e = e.Prev()
			c.drop(x)
		}
	}
	return n <= 0 || c.queue.Len() == 0 && c.unread+n <= c.o.aheadBytes() && c.room(n, false)
}

// room tells whether n bytes are free, dropping spans for it: passed ones, then the
// least recently used, then read-ahead that nobody came for, which must be stale unless
// somebody waits whose GET is about to begin.
func (c *dataCache) room(n int64, demand bool) bool {
	for _, l := range []*list.List{&c.spare, &c.passed, &c.kept} {
		for e := l.Back(); e != nil && c.used+n > c.max; {
			x := e.Value.(*span)
			e = e.Prev()
			c.drop(x)
		}
	}
	urgent := demand && len(c.loading) <= c.o.Connections
	for e := c.ahead.Back(); e != nil && c.used+n > c.max; {
		x := e.Value.(*span)
		e = e.Prev()
		if urgent || time.Since(x.since) > aheadStale {
			c.drop(x)
		}
	}
	return c.used+n <= c.max || demand && c.used == 0
}

// borrow takes room for n bytes that are no span.
func (c *dataCache) borrow(n int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.room(int64(n), false) {
		return false
	}
	c.used += int64(n)
	return true
}

func (c *dataCache) giveBack(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.used -= int64(n)
	c.wake()
}

// drop removes a loaded span unless someone holds it.
func (c *dataCache) drop(s *span) {
	if s.refs > 0 {
		return
	}
	c.unlist(s)
	c.forget(s)
	s.memory.release()
	s.buf, s.memory = nil, nil
}

func (c *dataCache) unlist(s *span) {
	if s.elem != nil {
		s.list.Remove(s.elem)
		s.list, s.elem = nil, nil
	}
}

// forget gives a span's bytes back.
func (c *dataCache) forget(s *span) {
	c.unname(s)
	c.used -= s.charge
	c.count.aheadUnused.Add(s.unread)
	c.setUnread(s, 0)
	c.wake()
}

// load fetches and verifies a span, on a connection that is held.
func (c *dataCache) load(s *span, conn *connection) {
	first, last := &s.pieces[0], &s.pieces[len(s.pieces)-1]
	s.buf, s.memory = c.buffers.get(int64(first.Position), int64(last.Position)+int64(last.Length)-int64(first.Position))
	check := func(buf []byte) error {
		if err := c.work.Acquire(s.ctx, 1); err != nil {
			return err
		}
		defer c.work.Release(1)
		return s.verify(buf)
	}
	c.finish(s, c.fill(s, conn, check))
}

// verify checks every batch of every piece.
func (s *span) verify(buf []byte) error {
	verifyExtent := format.VerifyExtent
	if s.local {
		verifyExtent = format.ScanExtent
	}

	s.ends = s.ends[:0]
	for i := range s.pieces {
		e := &s.pieces[i]
		from := e.Position - s.pieces[0].Position
		end, transactional, err := verifyExtent(&e.Extent, e.epoch, buf[from:from+e.Length])
		if err != nil {
			return err
		}
		s.ends = append(s.ends, pieceEnd{end, transactional})
		runtime.Gosched() // who has been waiting for a processor goes first
	}
	return nil
}

func (c *dataCache) finish(s *span, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.loading[s] {
		c.end(s, err)
	}
}

// end ends a span's loading, and tells who waits for it.
func (c *dataCache) end(s *span, err error) {
	delete(c.loading, s)
	s.cancel()
	s.open = false
	s.err = err
	s.loaded = err == nil
	switch {
	case err != nil:
		c.forget(s)
	case s.refs == 0:
		c.enlist(s)
	}
	close(s.done)
}

// enlist puts a span that nobody holds where it belongs.
func (c *dataCache) enlist(s *span) {
	c.unlist(s)
	switch {
	case s.left == 0 && s.local:
		s.list = &c.spare
	case s.left == 0:
		s.list = &c.passed
	case 2*s.unread >= s.charge:
		s.list = &c.ahead
	default:
		s.list = &c.kept
	}
	s.elem = s.list.PushFront(s)
	if c.spare.Len() > spareMax {
		c.drop(c.spare.Back().Value.(*span))
	}
	c.wake()
}

// unpin gives a span back. One that failed is forgotten already.
func (c *dataCache) unpin(s *span) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.refs--; s.refs == 0 && s.loaded {
		c.enlist(s)
	}
}

// read marks a piece as delivered; whole tells that it was to its end, by a
// reader that goes on.
func (c *dataCache) read(p pin, whole bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	seen := &p.s.seen[p.n]
	if !seen.begun {
		seen.begun = true
		p.s.fresh--
		c.setUnread(p.s, p.s.fresh)
	}
	if whole && !seen.whole {
		seen.whole = true
		p.s.left--
	}
}
