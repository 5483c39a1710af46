package index

import (
	"context"
	"slices"
	"sort"
	"time"
)

// The delay of a GET is worth megabytes, and a partition may have little in each segment. So all
// consumers list the pieces that they will read, and a GET takes along what is listed next to it.

// listed is a piece that a consumer will read, and that no span has yet.
type listed struct {
	piece
	// due tells that read-ahead is to fetch it. Any other only comes along with a neighbour.
	due bool
	// needed tells that a read waits for it.
	needed bool
	// getSize is the size that its GET should have.
	getSize int64
	// by stands for the consumer that has listed it last, at that time.
	by   *relisting
	at   time.Time
	gone bool // It has left the listing.
}

// listing has the listed pieces of all consumers.
type listing struct {
	byObject map[string][]*listed // in the object's order
	count    int
	// due is the queue of read-ahead. It may have pieces that are gone.
	due   []*listed
	swept time.Time
}

// search returns the position in an object's list of the first piece that begins at or after a byte.
func (l *listing) search(key string, position uint32) int {
	all := l.byObject[key]
	return sort.Search(len(all), func(i int) bool { return all[i].Position >= position })
}

// add lists a piece, or renews its entry.
func (l *listing) add(x *listed) {
	all, i := l.byObject[x.key], l.search(x.key, x.Position)
	if i < len(all) && all[i].Position == x.Position {
		queued := all[i].due
		*all[i] = *x
		if all[i].due = queued || x.due; x.due && !queued {
			l.due = append(l.due, all[i])
		}
		return
	}

	if l.count >= listedMax && !x.needed {
		return
	}

	l.byObject[x.key] = slices.Insert(all, i, x)
	l.count++
	if x.due {
		l.due = append(l.due, x)
	}
}

// remove takes out the pieces that begin in a span.
func (l *listing) remove(s *span) {
	key := s.pieces[0].key
	lo, hi := l.search(key, s.from()), l.search(key, s.to)
	if lo == hi || s.pieces[0].fromStore {
		return
	}

	for _, x := range l.byObject[key][lo:hi] {
		x.gone = true
	}
	l.replace(key, slices.Delete(l.byObject[key], lo, hi))
}

func (l *listing) replace(key string, rest []*listed) {
	l.count += len(rest) - len(l.byObject[key])
	if l.byObject[key] = rest; len(rest) == 0 {
		delete(l.byObject, key)
	}
}

// sweep takes out what nobody has listed for a while, since its consumer may have left.
func (l *listing) sweep(now time.Time) {
	if now.Sub(l.swept) < streamActive/2 {
		return
	}
	l.swept = now
	l.removeIf(func(x *listed) bool { return now.Sub(x.at) > streamActive })
}

func (l *listing) removeIf(unwanted func(*listed) bool) {
	for key, all := range l.byObject {
		l.replace(key, slices.DeleteFunc(all, func(x *listed) bool {
			x.gone = unwanted(x)
			return x.gone
		}))
	}
	l.due = slices.DeleteFunc(l.due, func(x *listed) bool { return x.gone })
}

// next returns the piece that has been due for longest, or nil.
func (l *listing) next() *listed {
	for len(l.due) > 0 && l.due[0].gone {
		l.due[0] = nil
		l.due = l.due[1:]
	}

	if len(l.due) == 0 {
		return nil
	}
	return l.due[0]
}

// adjoining returns a piece and as many of its listed neighbours as make a GET of about its getSize, in
// the object's order. Those behind it are taken first, as its reader needs them. Up to half as much again
// comes along, if that is all that would be left on its side.
func (l *listing) adjoining(own *listed, spans spanIndex) []*listed {
	if own.slice {
		return []*listed{own}
	}

	all := l.byObject[own.key]
	g := gathering{from: own.Position, to: own.end(), wanted: int64(own.Length), size: own.getSize, spans: spans}
	behind := g.extend(slices.All(all[l.search(own.key, own.end()):]))
	front := g.extend(slices.Backward(all[:l.search(own.key, own.Position)]))

	slices.Reverse(front)
	return slices.Concat(front, []*listed{own}, behind)
}

// gathering is a GET that is being put together. It has the bytes [from, to), of which wanted are not gaps.
type gathering struct {
	from, to     uint32
	wanted, size int64
	spans        spanIndex
}

func (g *gathering) bytes() int64 { return int64(g.to - g.from) }

// extend takes neighbours on one side, nearest first.
func (g *gathering) extend(neighbours func(func(int, *listed) bool)) (taken []*listed) {
	with, fitting := *g, 0
	for _, x := range neighbours {
		before := with.bytes()
		if !with.take(x) {
			break
		}
		if with.bytes() > g.size*3/2 {
			return taken[:fitting]
		}

		taken = append(taken, x)
		if with.bytes()-g.size < g.size-before {
			*g, fitting = with, len(taken)
		}
	}

	*g = with
	return taken
}

// take adds a neighbour, unless the gap up to it costs more than a GET of its own, or is cached already.
func (g *gathering) take(x *listed) bool {
	gapFrom, gapTo := g.to, x.Position
	if x.Position < g.from {
		gapFrom, gapTo = x.end(), g.from
	}
	if x.slice || gapTo < gapFrom {
		return false
	}

	gap := int64(gapTo - gapFrom)
	allGaps := g.bytes() - g.wanted + gap
	if gap > gapMax || allGaps > gapMax+gapsPerByte*g.wanted {
		return false
	}
	if lo, hi := g.spans.between(x.object(), gapFrom, gapTo); lo < hi {
		return false
	}

	g.from, g.to = min(g.from, x.Position), max(g.to, x.end())
	g.wanted += int64(x.Length)
	return true
}

// gather makes a span of a listed piece and its neighbours. It also returns how many of the bytes no read waits for.
func (c *dataCache) gather(x *listed) (_ *span, ahead int64) {
	var pieces []piece
	for _, y := range c.listing.adjoining(x, c.spans) {
		pieces = append(pieces, y.piece)
		if !y.needed {
			ahead += int64(y.Length)
		}
	}
	return newSpan(pieces), ahead
}

// request lists pieces, and begins the GETs of the needed ones as far as there is room. It returns
// their spans, held.
//
// It waits a moment for each GET's connection, and only then decides what that brings. So where
// connections are scarce, a GET also takes along what other consumers have come to need meanwhile.
func (c *dataCache) request(ctx context.Context, pieces []*listed) (held []*span) {
	c.list(pieces)

	// What is there is held first, or the GETs of the rest would push it out.
	var lacking []*listed
	for _, x := range pieces {
		if !x.needed {
			continue
		}

		if s := c.holdIfKnown(&x.piece); s != nil {
			held = append(held, s)
		} else {
			lacking = append(lacking, x)
		}
	}

	ctx, cancel := context.WithTimeout(ctx, gatherWait)
	defer cancel()

	for _, x := range lacking {
		s := c.holdIfKnown(&x.piece)
		if s == nil {
			conn := c.link.dataConnection()
			_ = conn.take(ctx) // Without it, the GET waits for its connection by itself.
			s = c.beginNeeded(x, conn)
		}
		if s != nil {
			held = append(held, s)
		}
	}
	return held
}

// list adds copies, since others change an entry.
func (c *dataCache) list(pieces []*listed) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.listing.sweep(time.Now())
	for _, x := range pieces {
		if c.spans.find(&x.piece) == nil {
			c.listing.add(new(*x))
		}
	}
}

func (c *dataCache) holdIfKnown(x *piece) *span {
	c.mu.Lock()
	defer c.mu.Unlock()

	s := c.spans.find(x)
	if s != nil {
		c.ref(s)
	}
	return s
}

// beginNeeded takes conn over, and returns the piece's span, held. It returns nil if there is no room. The
// read then waits for room, and fetches the piece alone.
func (c *dataCache) beginNeeded(x *listed, conn *connection) *span {
	c.mu.Lock()
	defer c.mu.Unlock()

	if s := c.spans.find(&x.piece); s != nil {
		conn.leave()
		c.ref(s)
		return s
	}

	s, ahead := c.gather(x)
	if c.queue.Len() > 0 || s.charge > c.max || !c.room(s.charge, true) {
		conn.leave()
		return nil
	}

	c.ref(s)
	c.count.ahead.Add(ahead)
	c.begin(s, conn)
	return s
}

// hasDue tells whether read-ahead has something to fetch.
func (c *dataCache) hasDue() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.listing.next() != nil
}

// prefetch begins the GET of the piece that has been due for longest, on conn, which it takes over. It
// returns false if there is none, or no room for it.
func (c *dataCache) prefetch(conn *connection) bool {
	s := c.admitDue()
	if s == nil {
		conn.leave()
		return false
	}

	// Spent here and not by the new goroutine, or read-ahead would begin any number of GETs before that runs.
	c.fetching.Spend(s.charge)
	if !c.spawn(func() { c.load(s, conn) }) {
		conn.leave()
		c.finish(s, ErrClosed)
	}
	return true
}

func (c *dataCache) admitDue() *span {
	c.mu.Lock()
	defer c.mu.Unlock()

	x := c.listing.next()
	if x == nil {
		return nil
	}

	s, _ := c.gather(x)
	if !c.roomAhead(s.charge) {
		return nil
	}

	c.count.ahead.Add(s.charge)
	c.register(s)
	return s
}
