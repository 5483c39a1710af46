package fetch

import (
	"context"
	"sync/atomic"
	"time"

	"thermocline/index"
	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// background has the cold read and the checks of one fetch. They outlast the pass that starts them,
// and a later pass uses their results. Only the fetch's goroutine calls its methods.
type background struct {
	req  *request
	wire *wire.Server
	cold *coldReads
	// done is signalled when the read or a check has finished.
	done   signal
	checks *checks // nil until the first

	read *coldRead // nil until a pass has met records in the store
	// last is set once the fetch has decided to respond. No read starts then.
	last bool

	// The current pass has this number. ready tells that the read had finished when it began, and used
	// that it has taken records or an error from that.
	pass        int
	ready, used bool
	wish        coldWish
	// refused is the read that the last pass could not start.
	refused coldWish
}

// signal wakes a fetch.
type signal chan struct{}

func (s signal) wake() {
	select {
	case s <- struct{}{}:
	default:
	}
}

func (h *Handler) newBackground(req *request) background {
	return background{req: req, wire: h.o.Wire, cold: h.coldReads, done: make(signal, 1)}
}

// beginPass returns the room for records from the tail. Those from the store have theirs already.
func (b *background) beginPass() budget {
	b.pass++
	b.ready = b.read != nil && b.read.finished()
	b.used = false

	if b.ready && !b.last && !b.read.stalledUntil.IsZero() && !time.Now().Before(b.read.stalledUntil) {
		b.takeRead().release()
	}

	room := budget{free: b.req.maxBytes, minOne: b.req.minOne}
	if b.ready {
		room.spend(b.read.bytes)
		room.minOne = room.minOne || b.req.minOne && !b.read.minOne // The tail has gone first.
	}
	return room
}

// answer returns what the finished read has for a partition, or nil if it has not been asked for that.
func (b *background) answer(key coldKey) *index.Answer {
	found := b.read.answers[key]
	switch {
	case found == nil:
		return nil
	case found.pass == b.pass:
		return &index.Answer{}
	}

	found.pass = b.pass
	b.used = b.used || found.Data != nil || found.Err != nil
	return &found.Answer
}

// endPass starts a read of up to so many bytes, if the pass needs one. It returns what waiting can bring.
func (b *background) endPass(maxBytes int, minOne bool) outlook {
	wish := b.wish
	b.wish, b.refused = coldWish{}, coldWish{}

	switch {
	case b.last:
		return outlook{}
	case b.read != nil && !b.ready:
		return outlook{pending: true}
	case b.ready && !b.used && b.read.bytes > 0 && len(wish.reads) == 0: // Other partitions could have had its room.
		b.takeRead().release()
		return outlook{retryAt: time.Now()}
	case b.used && len(wish.reads) > 0: // More was uploaded during a long poll. Only the next fetch can read that.
		return outlook{full: true}
	case len(wish.reads) == 0:
		return b.afterRead()
	case maxBytes <= 0 && !minOne:
		return outlook{full: b.req.minOne || b.req.maxBytes > 0}
	}

	b.takeRead().release() // It is of offsets that nobody wants any more.
	wish.minBytes, wish.maxBytes, wish.minOne = b.req.minBytes, maxBytes, minOne
	if !b.start(wish) {
		b.refused = wish
		return outlook{throttled: true, holdUntil: b.req.until(coldStartWait)}
	}
	return outlook{pending: true}
}

// start begins a read, unless the throttle or the memory refuses it.
func (b *background) start(wish coldWish) bool {
	grant := b.cold.admit(wish.demand())
	if grant.bytes == 0 {
		return false
	}

	wish.roundTrip = b.req.wire.RoundTrip()
	consumer := b.req.conn.consumer(b.req.ctx, b.cold.fetcher())
	b.read = b.cold.start(b.req.ctx, consumer, wish, grant, b.done)
	return true
}

// afterRead has the fetch try again if the store was late. Else it has nothing more to wait for.
func (b *background) afterRead() outlook {
	if b.read == nil || b.read.stalledUntil.IsZero() {
		return outlook{}
	}
	return outlook{retryAt: b.read.stalledUntil, holdUntil: b.req.until(coldStartWait)}
}

// finish has the read answer with what is there, for a last pass.
func (b *background) finish() {
	b.last = true
	if b.read != nil {
		b.read.stop()
	}
}

// takeRead stops the read and hands it over, if there is one.
func (b *background) takeRead() *coldRead {
	read := b.read
	b.read, b.ready = nil, false
	if read != nil {
		read.stop()
	}
	return read
}

// checks ask a quorum or the store for what is needed to validate a client's offset.
type checks struct {
	all     map[checkKey]*check
	running atomic.Int32
}

// checkKey names a check of one partition's epoch, or of one shard's leadership.
type checkKey struct {
	partition *partitionRequest
	shard     metadata.ShardID
}

type check struct {
	done   atomic.Bool
	result checkResult // valid once done
}

type checkResult struct {
	epoch int32
	end   int64
	err   error
}

// check returns the result of the check with this key, or false while there is none. It starts
// run unless that has been done before, or too many checks are running: the next one that
// finishes wakes the fetch, and makes room.
func (b *background) check(key checkKey, run func(context.Context) checkResult) (checkResult, bool) {
	if b.checks == nil {
		b.checks = &checks{all: map[checkKey]*check{}}
	}

	c := b.checks.all[key]
	if c == nil && b.checks.running.Load() < maxChecksPerFetch {
		c = b.startCheck(run)
		b.checks.all[key] = c
	}

	if c == nil || !c.done.Load() {
		return checkResult{}, false
	}
	return c.result, true
}

func (b *background) startCheck(run func(context.Context) checkResult) *check {
	c := &check{}
	checks, ctx, done := b.checks, b.req.ctx, b.done // The goroutine must not use b.
	checks.running.Add(1)

	b.wire.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, checkTimeout)
		defer cancel()
		c.result = run(ctx)
		c.done.Store(true)
		checks.running.Add(-1)
		done.wake()
	})
	return c
}
