package index

import (
	"container/list"
	"context"
	"fmt"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"thermocline/index/internal/disk"
)

// dataCache holds the bytes of extents, in spans: one GET, neighbouring pieces of
// one segment. Bytes are reserved before a GET begins and given back when the
// span is dropped, so used never exceeds max (but for one span larger than
// max, which is admitted when nothing else is held, and for a moment by chargeCopy).
//
// A loaded span is in exactly one list, by what is known of its future:
// passed (a sequential reader has been through), kept (read, not to its end),
// or ahead (half or more is yet to be read, or the rest of a slice). A span that is
// loading, or held by a reader, is never dropped.
type dataCache struct {
	*scope
	link *link
	disk *disk.Cache // nil if there is none
	max  int64
	// work admits checksums: half of the processors stay free for others.
	work *semaphore.Weighted
	// fetching is what GETs of data bring: read-ahead keeps to the pace.
	fetching Meter

	mu      sync.Mutex
	used    int64
	pinned  int64 // bytes of the spans that somebody holds
	unread  int64 // bytes fetched for streams, or being so, that nobody has read
	spans   spanIndex
	listing listing
	passed  list.List // of *span; each list: oldest at the back
	spare   list.List // passed ones that the local disk has too
	kept    list.List
	ahead   list.List
	queue   list.List // of chan struct{}: who waits for room, first come first served
	// loading are the spans that are under way.
	loading map[*span]bool
	buffers buffers
}

// lateLook is how often one who waits for room looks for downloads that hang.
const lateLook = 250 * time.Millisecond

func newDataCache(l *link, pace *Pace) *dataCache {
	return &dataCache{
		scope: l.scope, link: l, max: l.o.DataBytes, spans: spanIndex{}, listing: listing{byObject: map[string][]*listed{}}, loading: map[*span]bool{},
		work: semaphore.NewWeighted(max(int64(runtime.GOMAXPROCS(0)/2), 1)), fetching: Meter{Pace: pace},
	}
}

func (c *dataCache) waiting() int64 { c.mu.Lock(); defer c.mu.Unlock(); return int64(c.queue.Len()) }

func (c *dataCache) held() int64 { c.mu.Lock(); defer c.mu.Unlock(); return c.used }

// coverage is what the cache has of a piece, or is loading.
type coverage struct {
	// bytes are covered from the piece's beginning on.
	bytes  uint32
	loaded bool
	// next is the offset behind them, if they are loaded and only a slice.
	next int64
}

func (c *dataCache) covers(x *piece) coverage {
	c.mu.Lock()
	defer c.mu.Unlock()

	s := c.spans.find(x)
	if s == nil {
		return coverage{}
	}

	found := coverage{bytes: min(s.to, x.end()) - x.Position, loaded: s.loaded}
	if s.loaded {
		found.next = s.ends[len(s.ends)-1].next
	}
	return found
}

// joining says which spans a read shares.
type joining uint8

const (
	// joinSound is any span that has not failed.
	joinSound joining = iota
	// joinFailed is also one that has just failed. Else each partition of a lost object would cost a GET.
	joinFailed
	// joinWhole is any sound span that has all of the piece.
	joinWhole
	// joinExact is only a span of the piece alone.
	joinExact
)

func (j joining) accepts(s *span, x *piece) bool {
	switch {
	case s == nil:
		return false
	case s.err != nil:
		return j == joinFailed
	case j == joinWhole:
		return s.to >= x.end()
	case j == joinExact:
		return s.isOnly(x)
	}
	return true
}

// hold returns the span in which a piece begins, and starts a GET of the piece if there is none. It waits only for room.
func (c *dataCache) hold(ctx context.Context, x piece, join joining) (*span, error) {
	var turn *list.Element
	for {
		c.mu.Lock()
		if s := c.spans.find(&x); join.accepts(s, &x) {
			c.ref(s)
			if s.loaded {
				c.count.hits.Add(1)
			} else {
				c.count.shared.Add(1)
			}
			c.leave(turn)
			c.mu.Unlock()
			return s, nil
		}
		s := newSpan([]piece{x})
		if c.queue.Front() == turn && c.room(s.charge, true) { // both nil: nobody waits
			c.ref(s)
			c.begin(s, c.link.dataConnection())
			c.leave(turn)
			c.mu.Unlock()
			return s, nil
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
			return nil, ErrClosed
		case <-ctx.Done():
			c.mu.Lock()
			c.leave(turn)
			c.mu.Unlock()
			return nil, fmt.Errorf("index: %s: waiting for room in the data cache: %w", x.key, context.Cause(ctx))
		}
	}
}

// pinSound waits for a piece, or for a slice of its beginning. It does not fail for damage to
// what was fetched together with it.
func (c *dataCache) pinSound(ctx context.Context, x piece, join joining) (pin, error) {
	for {
		s, err := c.hold(ctx, x, join)
		if err != nil {
			return pin{}, err
		}

		var p pin
		if err = c.await(ctx, s); err == nil {
			p, err = s.pinOf(&x)
		}
		if err == nil && (p.end.position > p.position || s.isOnly(&x)) {
			return p, nil
		}

		c.unpin(s)
		if s.isOnly(&x) || err != nil && !ofAnyPiece(err) {
			return pin{}, err
		}
		join = joinExact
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

// pinLoaded returns a piece, or a slice of its beginning, if that is there.
func (c *dataCache) pinLoaded(x *piece) (pin, bool) {
	c.mu.Lock()
	s := c.spans.find(x)
	if s == nil || !s.loaded {
		c.mu.Unlock()
		return pin{}, false
	}
	c.ref(s)
	c.mu.Unlock()

	p, err := s.pinOf(x)
	if err != nil {
		c.unpin(s)
		return pin{}, false
	}
	c.count.hits.Add(1)
	return p, true
}

// await waits for a span that is held, and returns why it has failed.
func (c *dataCache) await(ctx context.Context, s *span) error {
	if !closed(s.done) {
		select {
		case <-s.done:
		case <-ctx.Done():
			return &waitError{key: s.pieces[0].key, since: c.loadingSince(s), cause: context.Cause(ctx)}
		}
	}
	return s.err
}

// awaitAll waits for spans, but for none whose object has been loading for longer than the patience.
func (c *dataCache) awaitAll(ctx context.Context, spans []*span, patience time.Duration) {
	for _, s := range spans {
		if !closed(s.done) {
			awaitUntil(ctx, s.done, c.loadingSince(s).Add(patience))
		}
	}
}

func (c *dataCache) loadingSince(s *span) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.spans.loadingSince(s)
}

// begin starts the GET of a span that somebody waits for, and for which there is room. It takes conn over.
func (c *dataCache) begin(s *span, conn *connection) {
	c.register(s)
	c.count.misses.Add(1)
	if !c.spawn(func() { c.demand(s, conn) }) {
		conn.leave()
		c.end(s, ErrClosed)
	}
}

// demand loads a span that somebody waits for, once it has a connection.
func (c *dataCache) demand(s *span, conn *connection) {
	first := &s.pieces[0]
	defer conn.leave()
	if err := c.link.connect(s.ctx, conn); err != nil {
		c.finish(s, c.fail(first.key, int64(first.Position), nil, err))
		return
	}
	c.fetching.Spend(s.charge)
	c.load(s, conn)
}

// getSize is the size of a replay's GETs. Under a Pace they are small, so that the work for one delays no producer for long.
func (c *dataCache) getSize() int64 {
	size := min(c.link.speed.getSize(), c.o.aheadBytes()/getsMost)
	if rate := c.fetching.Pace.Load(); rate > 0 {
		return min(size, max(rate/pacedGetsPerSecond, firstReadAhead))
	}
	return size
}

// setUnread notes how many of a span's pieces streams have yet to come for.
func (c *dataCache) setUnread(s *span, pieces int) {
	c.unread -= s.unread
	s.unread = s.charge * int64(pieces) / int64(len(s.pieces))
	c.unread += s.unread
}

// register takes a span's bytes, for which there is room, and makes its pieces known.
func (c *dataCache) register(s *span) {
	c.used += s.charge
	c.setUnread(s, s.fresh)
	s.ctx, s.cancel = context.WithCancel(c.life) // what bounds it is a time in which nothing comes
	c.spans.add(s)
	c.listing.remove(s)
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
			c.spans.remove(s) // nobody joins it any more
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
	c.spans.remove(s)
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
	c.used -= s.charge
	c.count.aheadUnused.Add(s.unread)
	c.setUnread(s, 0)
	c.wake()
}

// load fetches and verifies a span, on a connection that is held.
func (c *dataCache) load(s *span, conn *connection) {
	s.buf, s.memory = c.buffers.get(int64(s.from()), int64(s.to-s.from()))
	check := func() error {
		if err := c.work.Acquire(s.ctx, 1); err != nil {
			return err
		}
		defer c.work.Release(1)
		return s.verify()
	}
	c.finish(s, c.fill(s, conn, check))
}

func (c *dataCache) finish(s *span, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.end(s, err)
}

// end ends a span's loading, and tells who waits for it.
func (c *dataCache) end(s *span, err error) {
	delete(c.loading, s)
	s.cancel()
	s.err = err
	s.loaded = err == nil
	defer close(s.done)

	if err != nil {
		c.forget(s)
		c.keepFailed(s)
		return
	}

	// A slice without a whole batch has nothing.
	if end := s.ends[len(s.ends)-1].position; end == s.from() {
		c.spans.remove(s)
		s.left = 0
	} else {
		s.to = end
	}
	if s.refs == 0 {
		c.enlist(s)
	}
}

// keepFailed lets a span's error stand for a moment, for joinFailed. Damage may lie in any of its pieces,
// so that error stands for none.
func (c *dataCache) keepFailed(s *span) {
	s.buf, s.memory = nil, nil
	if ofAnyPiece(s.err) {
		c.spans.remove(s)
		return
	}

	time.AfterFunc(failureKept, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.spans.remove(s)
	})
}

// enlist puts a span that nobody holds where it belongs.
func (c *dataCache) enlist(s *span) {
	c.unlist(s)
	switch {
	case s.left == 0 && s.local:
		s.list = &c.spare
	case s.left == 0:
		s.list = &c.passed
	case 2*s.unread >= s.charge || s.pieces[0].slice: // A slice is its stream's share, which read-ahead may not take.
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

// read marks a piece as delivered; whole tells that it was to its end, by a
// reader that goes on.
func (c *dataCache) read(p pin, whole bool) {
	if p.n == inGap {
		return
	}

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
