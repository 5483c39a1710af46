package index

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// Read returns whole batches from the one that holds the offset on. It waits
// for the first of them, and for a moment for those in the next few objects; what else
// is there already is added, up to MaxBytes. When ctx ends first, the GET goes on, and a repeated Read finds it.
func (r *Reader) Read(ctx context.Context, req ReadRequest) (*Data, error) {
	whole, c, err := r.seek(ctx, &req)
	if err != nil {
		return nil, err
	}

	data, transactional, err := collect(ctx, r, &req, c)
	if err != nil {
		return nil, err
	}
	if req.Committed && transactional {
		aborted, err := r.Aborted(ctx, whole, req.Offset, data.NextOffset)
		for (isLost(err) || withheld(err)) && data.halve() { // The transactions of the first batches may have ended before that segment.
			aborted, err = r.Aborted(ctx, whole, req.Offset, data.NextOffset)
		}
		if err != nil {
			data.Release()
			return nil, err
		}
		data.AddAborted(aborted)
	}
	r.count.reads.Add(1)
	if !req.Tentative {
		data.Sent(data.Bytes, data.NextOffset)
	}
	return data, nil
}

// seek narrows a request to the stretch that holds its offset, and places a cursor there. It also returns the whole partition.
func (r *Reader) seek(ctx context.Context, req *ReadRequest) (whole Partition, _ *cursor, err error) {
	p := &req.Partition
	if req.Offset < p.LogStart || req.Offset >= p.TieredEnd {
		return whole, nil, fmt.Errorf("index: partition %d: expected an offset in [%d, %d), found %d: %w", p.Ref, p.LogStart, p.TieredEnd, req.Offset, ErrOffset)
	}

	whole = *p
	if req.Committed && len(p.Loans) > 0 && p.Lenders == nil {
		whole.Lenders = map[uint32]*format.Manifest{} // one that compacts meanwhile forgets what was aborted
	}
	if *p, err = whole.stretch(ctx, &r.o, whole.stretchAt(req.Offset)); err != nil {
		return whole, nil, err
	}
	if req.UpTo <= 0 || req.UpTo > p.TieredEnd {
		req.UpTo = p.TieredEnd
	}

	c, err := r.catalog.seek(ctx, p, req.Offset, noMinTime, r.patienceFor(p))
	if err == nil && req.resume.offset <= req.Offset {
		c.resume = req.resume
	}
	return whole, c, err
}

// collect makes an answer in files or else in memory, and tells whether some batch of it may be of a transaction.
func collect(ctx context.Context, r *Reader, req *ReadRequest, c *cursor) (_ *Data, transactional bool, _ error) {
	if a := readFiles(ctx, r, *req, *c); a != nil {
		return &Data{Bytes: a.bytes, NextOffset: a.next, files: a}, a.transactional, nil
	}

	t := &taker{r: r, req: req, left: req.MaxBytes, data: &Data{NextOffset: req.Offset}}
	if !req.planned && !req.FromStore {
		var held []*span
		t.stream, held = r.ahead.expectOne(ctx, req, c)
		defer r.data.unpinAll(held)
		r.data.awaitAll(ctx, held, patience)
	}

	if err := t.run(ctx, c); err != nil && t.data.Bytes == 0 {
		t.release()
		if t.stream != nil && isLost(err) { // The next read does not trust its place.
			r.ahead.streams.take(keyOf(&req.Partition, req.Offset))
		}
		return nil, false, err
	}

	t.data.taker = t
	return t.data, t.transactional, nil
}

// Ready tells that a read at this offset would not wait for the store. It is a hint.
func (r *Reader) Ready(p Partition, offset int64) bool {
	f, err := r.ahead.forecast(noWait, ReadRequest{Partition: p, Offset: offset})
	return err == nil && len(f.pieces) > 0 && r.data.covers(&f.pieces[0]).loaded
}

// taker collects an answer.
type taker struct {
	r    *Reader
	req  *ReadRequest
	left int
	data *Data
	pins []pin
	// copied bytes have taken the place of the pins, and count as part of the cache.
	copied int
	// stream is the reader's, unless a Fetcher keeps that.
	stream *stream
	full   bool
	// transactional: some batch may be of a transaction.
	transactional bool
	last          format.SegmentID // of the extent before
	// looked: into what is lost, and why holds what came of it.
	looked bool
	why    error
}

func (t *taker) sent(bytes int, next int64) {
	if bytes == 0 {
		return
	}
	t.r.count.delivered.Add(int64(bytes))
	for _, p := range t.pins {
		if p.first < next {
			t.r.data.read(p, p.end.next <= next)
		}
	}
	if t.stream != nil {
		t.r.ahead.follow(t.req, *t.stream, t.data, bytes, next)
	}
}

// resume returns the place of the batch that holds an offset, if the answer's pieces have it or end before it.
func (t *taker) resume(offset int64) (found place) {
	for _, p := range slices.Backward(t.pins) {
		if p.first > offset {
			continue
		}

		if p.end.next <= offset { // The walk below would miss the processor's cache at each small batch.
			return place{key: p.s.pieces[0].key, position: p.end.position, offset: p.end.next}
		}

		found = place{key: p.s.pieces[0].key, position: p.position, offset: p.first}
		for b, rest, err := batch.Next(p.bytes()); err == nil && b.LastOffset() < offset; b, rest, err = batch.Next(rest) {
			found.position += uint32(len(b))
			found.offset = b.LastOffset() + 1
		}
		break
	}
	return found
}

// local tells whether all of the answer has come from the local disk.
func (t *taker) local() bool {
	return !slices.ContainsFunc(t.pins, func(p pin) bool { return !p.s.local })
}

func (t *taker) release() {
	for _, p := range t.pins {
		t.r.data.unpin(p.s)
	}
	t.pins = nil

	if t.copied > 0 {
		t.r.data.giveBack(t.copied)
		t.copied = 0
	}
}

// run waits for the first piece that has something for the request; after that
// it takes only what costs no GET, neither of data nor of the index.
func (t *taker) run(ctx context.Context, c *cursor) error {
	for !t.full && (t.data.Bytes == 0 || t.left > 0 && c.cheap()) {
		x, ok, err := c.next(ctx)
		if err != nil {
			return err
		}
		if !ok || x.FirstOffset > t.data.NextOffset {
			compacted := ok && t.data.NextOffset < t.req.Partition.Cleaned
			switch {
			case t.data.Bytes > 0 && !compacted:
				return nil // the next read asks why
			case t.data.Bytes > 0:
				if back, why := c.missing(ctx, t.last, x.Segment); why != nil || len(back) > 0 {
					return nil
				}
			case t.lookAgain(ctx, c, &x, ok):
				continue
			case t.why != nil:
				return t.why
			case !compacted:
				return t.req.Partition.hole(t.data.NextOffset)
			}
		}
		t.last = x.Segment
		if x.FirstOffset >= t.req.UpTo {
			return nil
		}
		if t.req.FromStore {
			x = t.r.data.fromStore(x)
		}
		if t.data.Bytes > 0 {
			p, ok := t.r.data.pinLoaded(&x)
			if !ok {
				return nil
			}
			t.take(c, &x, p)
			continue
		}
		p, err := t.r.data.pinSound(ctx, x, t.req.joining())
		if isLost(err) {
			// The offset may lie behind this extent, in a segment that is back.
			c.passed, t.why = cmp.Or(c.passed, err), err
			continue
		}
		if err != nil {
			return err
		}
		t.take(c, &x, p)
	}
	return nil
}

// lookAgain looks once into why the wanted offset is in no extent before x. It
// returns true when the cursor has found more to read; why is then what explains
// a gap that is left.
func (t *taker) lookAgain(ctx context.Context, c *cursor, x *piece, ok bool) bool {
	if t.looked {
		return false
	}
	t.looked = true
	before := afterAll
	if ok {
		before = x.Segment
	}
	back, err := c.missing(ctx, t.last, before)
	t.why = err
	if len(back) == 0 {
		return false
	}
	if ok {
		back = append(back, *x)
	}
	for len(back) > 1 && back[1].FirstOffset <= t.data.NextOffset {
		back = back[1:]
	}
	c.again = append(back, c.again...)
	return true
}

func (r *ReadRequest) joining() joining {
	if r.planned {
		return joinFailed
	}
	return joinSound
}

// take adds what the request wants of a piece. If only a slice of it is pinned, the cursor yields the rest next.
func (t *taker) take(c *cursor, x *piece, p pin) {
	if p.end.position < x.end() {
		c.again = append([]piece{x.from(p.end.position, p.end.next)}, c.again...)
	}

	if t.req.HideGaps {
		t.takeBetweenGaps(p)
		return
	}
	b := p.bytes()
	if p.first >= t.req.Offset && p.end.next <= t.req.UpTo && len(b) <= t.left {
		t.add(p, b, p.end.next)
		return
	}
	from, to, next := t.cut(b)
	t.full = to < len(b)
	if from == to {
		t.r.data.unpin(p.s)
		return
	}
	t.add(p, b[from:to], next)
}

// takeBetweenGaps is take for each stretch of the piece that has no gap to hide.
func (t *taker) takeBetweenGaps(p pin) {
	for rest := p.bytes(); len(rest) > 0 && !t.full; {
		stretch, gap := untilGap(rest, t.req.UpTo)
		from, to, next := t.cut(stretch)
		if from < to {
			t.append(stretch[from:to], next)
		}
		if t.full = to < len(stretch); !t.full && gap != nil {
			t.skipTo(gap.LastOffset() + 1)
		}
		rest = rest[len(stretch)+len(gap):]
	}
	t.hold(p)
}

// skipTo goes on behind a hidden gap. What is missing there has not been looked into.
func (t *taker) skipTo(offset int64) {
	if offset > t.data.NextOffset {
		t.data.NextOffset, t.looked = offset, false
	}
}

// untilGap returns verified bytes up to their first gap that ends below upTo, and that gap.
func untilGap(b []byte, upTo int64) (stretch []byte, gap batch.Batch) {
	for rest := b; ; {
		one, after, err := batch.Next(rest)
		if err != nil {
			return b, nil
		}
		if one.IsGap() && one.LastOffset()+1 < upTo {
			return b[:len(b)-len(rest)], one
		}
		rest = after
	}
}

func (t *taker) add(p pin, b []byte, next int64) {
	t.hold(p)
	t.append(b, next)
}

func (t *taker) hold(p pin) {
	t.pins = append(t.pins, p)
	t.transactional = t.transactional || p.end.transactional
}

func (t *taker) append(b []byte, next int64) {
	t.data.Pieces = append(t.data.Pieces, b)
	t.data.Bytes += len(b)
	t.left -= len(b)
	t.data.NextOffset = next
}

// cut finds the batches of verified bytes that the request wants.
func (t *taker) cut(b []byte) (from, to int, next int64) {
	rest, left := b, t.left
	for len(rest) > 0 {
		one, after, err := batch.Next(rest)
		if err != nil {
			break // verified bytes parse
		}
		switch {
		case one.LastOffset() < t.req.Offset:
			from += len(one)
		case one.BaseOffset() >= t.req.UpTo:
			return from, max(from, to), next
		case len(one) > left && !(t.req.MinOne && t.data.Bytes == 0 && to <= from):
			return from, max(from, to), next
		default:
			left -= len(one)
			to = len(b) - len(after)
			next = one.LastOffset() + 1
		}
		rest = after
	}
	return from, max(from, to), next
}

// each calls fn with every batch of a piece that ends at or above from, until
// it returns false.
func (r *Reader) each(ctx context.Context, x *piece, from int64, fn func(batch.Batch) (bool, error)) error {
	p, err := r.data.pinSound(ctx, *x, joinWhole)
	if err != nil {
		return err
	}
	defer r.data.unpin(p.s)
	r.data.read(p, false)
	for rest := p.bytes(); len(rest) > 0; {
		b, after, err := batch.Next(rest)
		if err != nil {
			return r.fail(x.key, int64(x.Position), p.bytes(), fmt.Errorf("%v: %w", err, format.ErrCorrupt))
		}
		if b.LastOffset() >= from {
			if more, err := fn(b); !more || err != nil {
				return err
			}
		}
		rest = after
	}
	return nil
}
