package index

import (
	"context"
	"slices"
	"time"
)

// readAhead lists what streams will read, and fetches it on connections that others leave.
// What such a GET brings is decided when it has its connection: then most is known.
type readAhead struct {
	*Reader
	streams *table[streamKey, stream] // of the callers of Read
	traffic traffic
	listed  chan struct{} // There are new pieces.
}

// allowance is how the memory for read-ahead is divided at one moment.
//
// All streams read ahead for equally long. So a busy partition gets more than a quiet one, and the
// pieces that they want next lie in the same segments. For example, with 100 MB for windows and
// 300 MB read lately by all, the factor is 0.33, and a stream that has read 3 MB of those is 1 MB ahead.
//
// Up to half of the memory is set aside for the pieces that streams are in the middle of.
type allowance struct {
	now time.Time
	// factor times a stream's recent bytes is its window, and all windows together have up to total.
	factor float64
	total  int64
	// pieceBytes is the largest piece that each stream can keep between two of its reads.
	pieceBytes int64
	streams    int64
}

func (a *readAhead) allowance(now time.Time) allowance {
	memory := a.o.aheadBytes()
	allowed := allowance{now: now, streams: max(a.traffic.streams(now), 1)}
	allowed.pieceBytes = memory / 2 / allowed.streams
	allowed.total = memory - min(allowed.streams*extentMax, memory/2)

	// Under a Pace more would only wait in memory, and fetching it would delay producers for nothing.
	if rate := a.Pace().Load(); rate > 0 {
		allowed.total = min(allowed.total, pacedAheadSeconds*rate)
	}

	allowed.factor = min(aheadFactor, float64(allowed.total)/max(a.traffic.add(0, now), 1))
	return allowed
}

// size sets the window and the slices of a stream that now reads so many bytes.
func (a *readAhead) size(f *forecast, s *stream, bytes int64, allowed *allowance) {
	window := int64(allowed.factor * s.recent.value(allowed.now))
	if f.req.replays() {
		window = max(window, min(aheadFactor*bytes, allowed.total/allowed.streams))
	}

	f.window = min(window, a.o.ReadAheadMax, allowed.total)
	if s.local {
		f.window = min(f.window, localReadAhead)
	}
	f.shareBytes = allowed.pieceBytes
	f.sliceBytes = max(allowed.pieceBytes, bytes, 2*int64(s.batchBytes), sliceMin)
	f.files = f.req.Files && !s.local && bytes >= fileAnswerMin
}

// expect lists what one consumer reads now, and begins those GETs. It returns their spans, held. When that is
// due, it also lists the read-ahead of these streams, and of the consumer's others.
func (a *readAhead) expect(ctx context.Context, reading []*forecast, others func() []*forecast, last *relisting, allowed *allowance) []*span {
	var l lister
	if !last.due() {
		l = a.list(reading, false, allowed.now)
	}
	if last.due() || l.missing {
		l = a.list(slices.Concat(reading, others()), true, allowed.now)
		*last = relisting{listed: l.bytes}
	}

	size := a.getSize(&l, allowed)
	pieces := make([]*listed, len(l.pieces))
	for i, x := range l.inOrder() {
		x.getSize, x.by = size, last
		pieces[i] = x.listed
	}

	held := a.data.request(ctx, pieces)
	if l.due {
		signal(a.listed)
	}
	return held
}

// withdraw takes out what a consumer has listed, so that read-ahead stops when it leaves.
func (a *readAhead) withdraw(by *relisting) {
	a.data.mu.Lock()
	defer a.data.mu.Unlock()
	a.data.listing.removeIf(func(x *listed) bool { return x.by == by })
}

func noOthers() []*forecast { return nil }

// getSize is the size of a consumer's GETs. There are several at a time while there are more connections than streams.
func (a *readAhead) getSize(l *lister, allowed *allowance) int64 {
	size := a.data.getSize()
	if !l.sequential {
		return min(l.bytes, size)
	}

	if parallel := min(int64(a.o.Connections)/allowed.streams, getsMost); parallel > 1 {
		return min(max(l.bytes/parallel, firstReadAhead), size)
	}
	return size
}

// expectOne is expect for a caller of Read, whose cursor it tells where to resume. A read that begins where
// another one ended continues that one's stream, which is returned.
func (a *readAhead) expectOne(ctx context.Context, req *ReadRequest, c *cursor) (*stream, []*span) {
	now := time.Now()
	s, sequential := a.streams.get(keyOf(&req.Partition, req.Offset))
	if sequential || req.replays() {
		a.traffic.count(&s, now)
	}
	c.resume = s.resume

	allowed := a.allowance(now)
	f := &forecast{req: *req, cursor: new(*c), needed: max(int64(req.MaxBytes), 1)}
	a.size(f, &s, f.needed, &allowed)
	f.files = false // The page cache has been tried.
	if f.extend(noWait) != nil {
		return &s, nil
	}
	return &s, a.expect(ctx, []*forecast{f}, noOthers, &s.listing, &allowed)
}

// follow moves the stream of a caller of Read behind an answer.
func (a *readAhead) follow(req *ReadRequest, s stream, d *Data, bytes int, next int64) {
	now := time.Now()
	s.advance(d, bytes, next, now)
	s.listing.sent += int64(bytes)
	a.traffic.add(bytes, now)

	a.streams.take(keyOf(&req.Partition, req.Offset))
	if next < req.Partition.TieredEnd {
		a.streams.put(keyOf(&req.Partition, next), s, 1)
	}
}

// run begins the GETs of all streams. So read-ahead has one place in the queue for
// connections, however many streams there are, and who waits for data is hardly delayed.
func (a *readAhead) run() {
	for {
		select {
		case <-a.listed:
		case <-a.life.Done():
			return
		}
		for a.data.hasDue() && a.data.fetching.wait(a.life) && a.fetch() {
		}
	}
}

// fetch waits for a connection, and begins the GET that is most urgent then; false if there
// is none, or no room for it.
func (a *readAhead) fetch() bool {
	conn := a.link.conns.takeAhead(a.life)
	return conn != nil && a.data.prefetch(conn)
}
