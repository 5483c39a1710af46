package index

import (
	"cmp"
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

// forecast is what one stream will read.
type forecast struct {
	req    ReadRequest // within its stretch
	cursor *cursor     // nil behind the last piece that can be known now
	pieces []piece     // as far as they were asked for
	// reach is how many of them lie in the first neededObjects, and objects in how many they lie.
	reach, objects int

	// needed bytes are being read now, and window bytes behind them are read ahead.
	needed, window int64
	// sliceBytes, unless 0, is the most that a GET takes of one extent.
	sliceBytes int64
	// files tells that what this broker has sealed will probably be sent from the page cache.
	files bool
}

// forecast finds a request's first piece. Its errors are those that the read will meet.
func (a *readAhead) forecast(ctx context.Context, req ReadRequest) (*forecast, error) {
	_, c, err := a.seek(ctx, &req)
	if err != nil {
		return nil, err
	}

	f := &forecast{req: req, cursor: c}
	if err := f.extend(ctx); err != nil {
		return nil, err
	}
	return f, nil
}

// extend adds the next piece, if there is one.
func (f *forecast) extend(ctx context.Context) error {
	for {
		x, ok, err := f.cursor.next(ctx)
		if err != nil || !ok || x.FirstOffset >= f.req.UpTo {
			f.cursor = nil
			return err
		}

		passed := x.end() == f.cursor.resume.position && x.key == f.cursor.resume.key
		if !passed {
			f.add(x)
			return nil
		}
	}
}

func (f *forecast) add(x piece) {
	if len(f.pieces) == 0 || f.pieces[len(f.pieces)-1].key != x.key {
		f.objects++
	}

	f.pieces = append(f.pieces, x)
	if f.objects <= neededObjects {
		f.reach = min(len(f.pieces), aheadPieces)
	}
}

// neededBytes sums up the pieces that a read of so many bytes would wait for.
func (f *forecast) neededBytes(limit int) (bytes int) {
	for i := 0; bytes < limit; i++ {
		x, ok := f.piece(i)
		if !ok || i >= f.reach {
			break
		}
		bytes += int(x.Length)
	}
	return bytes
}

// piece returns piece number i without waiting. For a stream that reads ahead, it starts the load of
// a page that is missing, so that the next listing gets further.
func (f *forecast) piece(i int) (piece, bool) {
	for len(f.pieces) <= i && f.cursor != nil && (f.window > 0 || f.cursor.cheap()) {
		_ = f.extend(noWait) // The read meets the error when it comes there.
	}

	if i >= len(f.pieces) {
		return piece{}, false
	}
	return f.pieces[i], true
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
	f.sliceBytes = max(allowed.pieceBytes, bytes, 2*int64(s.batchBytes), sliceMin)
	f.files = f.req.Files && !s.local && bytes >= fileAnswerMin
}

// expect lists what one consumer reads now, and begins those GETs. It returns their spans, held. When that is
// due, it also lists the read-ahead of these streams, and of the consumer's others.
func (a *readAhead) expect(reading []*forecast, others func() []*forecast, last *relisting, allowed *allowance) []*span {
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
		x.getSize = size
		pieces[i] = x.listed
	}

	held := a.data.request(pieces)
	if l.due {
		signal(a.listed)
	}
	return held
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

// lister collects the pieces of one consumer that are needed now, or that the cache lacks.
type lister struct {
	data   *dataCache
	now    time.Time
	pieces []urgent
	// bytes counts those that the cache has too.
	bytes int64
	// missing tells that the cache lacks a needed piece, and due that it lacks one for read-ahead.
	missing, due bool
	sequential   bool
	// sealed tells of objects whether the cache on the disk has them whole.
	sealed map[string]bool
}

// urgent is a piece with the part of its stream's window that lies before it.
type urgent struct {
	*listed
	lead float64
}

func (a *readAhead) list(forecasts []*forecast, ahead bool, now time.Time) lister {
	l := lister{data: a.data, now: now, sealed: map[string]bool{}}
	most := max(min(aheadPieces, listedMax/max(len(forecasts), 1)), 2)

	for _, f := range forecasts {
		l.sequential = l.sequential || f.window > 0
		if ahead {
			l.stream(f, f.window, most)
		} else {
			l.stream(f, 0, 0)
		}
	}
	return l
}

// stream lists what one stream needs now, and up to so many pieces of its window.
func (l *lister) stream(f *forecast, window int64, most int) {
	// The end of the window only comes along with other pieces. Else each step of the reader would make a GET of that step's size.
	dueBefore := f.needed + max(window/2, window-getMax, min(window, 1))
	window += f.needed
	lead := int64(0)

	for i := 0; lead < f.needed || lead < window && i < most; i++ {
		x, more := f.piece(i)
		if i >= f.reach && (lead >= window || i >= most) {
			break
		}

		for more {
			needed := lead < f.needed && i < f.reach
			due := !needed && lead < dueBefore && i < most/2
			found := l.piece(f, &listed{piece: x, needed: needed, due: due}, float64(lead)/float64(window+1))
			lead += int64(found.bytes)
			if found.bytes == x.Length {
				break
			}

			// It is a slice. Where the next one begins is known only once it is there.
			more = found.loaded && lead < window
			x = x.from(x.Position+found.bytes, found.next)
		}
		if !more {
			break
		}
	}
	l.bytes += lead
}

// piece lists a piece, or a slice of it. It returns what will be in memory then.
func (l *lister) piece(f *forecast, x *listed, lead float64) coverage {
	if f.files && l.isSealed(x.key) {
		return coverage{bytes: x.Length}
	}

	found := l.data.covers(&x.piece)
	lacking := found.bytes == 0
	if lacking {
		// Slices are fetched one after the other, which would be a long way to an offset within the extent.
		fromItsBeginning := x.FirstOffset >= f.req.Offset
		if f.sliceBytes > 0 && int64(x.Length) > f.sliceBytes && x.Length <= extentMax && fromItsBeginning {
			x.Length, x.slice = uint32(f.sliceBytes), true
		}

		found.bytes = x.Length
		l.missing = l.missing || x.needed
		l.due = l.due || x.due
	}

	if lacking || x.needed {
		x.at = l.now
		l.pieces = append(l.pieces, urgent{x, lead})
	}
	return found
}

func (l *lister) isSealed(key string) bool {
	sealed, known := l.sealed[key]
	if !known && l.data.disk != nil {
		sealed = l.data.disk.HasSealed(key)
		l.sealed[key] = sealed
	}
	return sealed
}

// inOrder has the needed pieces in the order of the objects, so that their GETs leave no small remainders.
// The others follow, those first that would be missed first.
func (l *lister) inOrder() []urgent {
	slices.SortStableFunc(l.pieces, func(a, b urgent) int {
		switch {
		case a.needed && b.needed:
			return cmp.Or(cmp.Compare(a.Segment, b.Segment), cmp.Compare(a.Position, b.Position))
		case a.needed:
			return -1
		case b.needed:
			return 1
		}
		return cmp.Compare(a.lead, b.lead)
	})
	return l.pieces
}

// expectOne is expect for a caller of Read, whose cursor it tells where to resume. A read that begins where
// another one ended continues that one's stream, which is returned.
func (a *readAhead) expectOne(req *ReadRequest, c *cursor) (*stream, []*span) {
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
	return &s, a.expect([]*forecast{f}, noOthers, &s.listing, &allowed)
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
