package index

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"time"
)

const (
	// turnLeast is the least that a turn counts for, which bounds the partitions of a response.
	turnLeast = 4 << 10
	// turnUsual is the least that a partition with large pieces is planned with. Each turn has its price, at
	// the broker and at the client, so with many partitions a round takes several responses.
	turnUsual = 128 << 10
	// driftTurnLeast is for partitions with a drift, whose turns are planned by what they got last.
	driftTurnLeast = 16 << 10
	// driftAskBatches are read of such a partition whatever its limit, to see what follows its next batch.
	driftAskBatches = 4
	// askFactor times its planned size is read for a turn. The response takes the oldest batches of all that.
	askFactor = 2
	// estimatesMax bounds the look-ups of a pass for partitions whose time is not known.
	estimatesMax = 4096
)

// enqueue finds the partitions that may be served.
func (p *pass) enqueue(now time.Time) {
	for _, m := range p.members {
		if m != nil && m.pending != nil && closed(m.pending.done) {
			m.settle(now)
		}
	}

	slowest := p.consumer.slowest(p.members, now)
	turns := make([]turn, 0, len(p.members))

	for i, m := range p.members {
		if m == nil {
			continue
		}
		if p.ahead != nil {
			p.ahead.traffic.count(&m.stream, now)
		}

		switch {
		case m.failure != nil && now.Before(m.retryAt):
			p.answers[i].Err = m.failure
		case m.pending != nil && !closed(m.pending.done) && m.late(now):
			p.stalled = true
		default:
			turns = append(turns, turn{member: m, i: i, owed: m.round < p.consumer.round || p.planted == noRounds})
		}
	}

	for i := range turns {
		t := &turns[i]
		if t.time <= t.horizon(slowest) {
			p.queue = append(p.queue, t)
			continue
		}

		p.heldBack = append(p.heldBack, t)
		if t.heldSince.IsZero() {
			t.heldSince = now
		}
	}

	if p.ahead != nil {
		p.allowed = p.ahead.allowance(now)
	}
}

// choose puts the queue in order, and chooses from its front until the response would be full.
func (p *pass) choose() {
	defer p.planning.Pause()

	p.estimateTimes()
	p.sortQueue()

	// Late partitions will probably bring nothing, so they take no room from the others.
	now := time.Now()
	prompt, late := max(p.req.MaxBytes, 1), max(p.req.MaxBytes, 1)
	for _, t := range p.queue {
		room := &prompt
		if t.late(now) {
			room = &late
		}

		if t.chosen = *room > 0; t.chosen {
			*room -= p.size(t)
		}
	}
}

// sortQueue puts the partitions first whose turn it is, and of those the oldest.
// A fetch of a few partitions can end a round without the others. Those have missed a turn, and go first of all.
//
// Those that take whole pieces of one object cover the same stretch of time. They count as equally old and
// go in the object's order, so that those which are next in line can share a GET.
func (p *pass) sortQueue() {
	oldestIn := map[string]int64{}
	for _, t := range p.queue {
		if oldest, seen := oldestIn[t.head.key]; p.takesWhole(t) && (!seen || t.age() < oldest) {
			oldestIn[t.head.key] = t.age()
		}
	}

	for _, t := range p.queue {
		if t.rank = t.age(); p.takesWhole(t) {
			t.rank = oldestIn[t.head.key]
		}
		if p.planted == newestFirst {
			t.rank = ^t.rank
		}
	}

	slices.SortFunc(p.queue, func(a, b *turn) int {
		switch {
		case a.owed && !b.owed:
			return -1
		case b.owed && !a.owed:
			return 1
		case a.round != b.round && p.planted != noRounds:
			return cmp.Compare(a.round, b.round)
		case a.rank != b.rank:
			return cmp.Compare(a.rank, b.rank)
		}
		return cmp.Or(cmp.Compare(a.head.key, b.head.key), cmp.Compare(a.head.position, b.head.position), cmp.Compare(a.i, b.i))
	})
}

// estimateTimes asks the index for the age of the partitions that have not been read yet.
func (p *pass) estimateTimes() {
	looked := 0
	for _, t := range p.queue {
		if t.age() != unknownTime || looked == estimatesMax {
			continue
		}

		looked++
		if first, ok := p.firstPiece(t); ok {
			t.estimate = first.MaxTimestamp
		}
	}
}

// request is a turn's read.
func (p *pass) request(t *turn) FetchRead {
	req := p.req.Reads[t.i]
	req.MinOne, req.Tentative, req.planned, req.resume = true, true, true, t.resume
	return req
}

// firstPiece looks a partition up without waiting.
func (p *pass) firstPiece(t *turn) (piece, bool) {
	if p.ahead != nil && t.forecast == nil && t.blocked == nil {
		p.planning.Step()
		t.forecast, t.blocked = p.lookUp(noWait, t)
	}

	if t.forecast == nil {
		return piece{}, false
	}

	first, ok := t.forecast.piece(0)
	t.noteHead(&first)
	return first, ok
}

func (p *pass) lookUp(ctx context.Context, t *turn) (*forecast, error) {
	return p.ahead.forecast(ctx, p.request(t).ReadRequest)
}

// size decides how much is read for a turn, and returns how much of the response that is expected to take.
func (p *pass) size(t *turn) int {
	first, known := p.firstPiece(t)

	planned := max(p.req.MaxBytes/len(p.members), turnLeast)
	if t.drift > 0 {
		planned = max(t.bytes*3/2, driftTurnLeast)
	} else if known {
		planned = max(planned, min(int(first.Length), turnUsual))
	}
	t.size.ask = min(askFactor*max(planned, t.bytes), p.limit(t))
	t.size.needed = min(planned, t.size.ask) * 7 / 8 // A piece that would only just begin in the turn is not worth a wait.
	t.size.whole = known && p.takesWhole(t) && !t.asksForRest()

	switch {
	case t.asksForRest(): // What follows may lie in the next piece.
		t.size.ask, t.size.needed = p.limit(t), max(t.size.needed, int(first.Length)+1)
	case t.drift > 0 && driftAskBatches*t.batchBytes > p.share(): // More would leave the cache before its turn.
		// What the turn itself takes needs no room afterwards, so a busy partition's turns may grow.
		most := max(p.share(), min(2*t.bytes, p.limit(t)))
		t.size.ask = max(most/t.batchBytes, 1) * t.batchBytes
		t.size.needed = t.size.ask - t.batchBytes/2
	case t.drift > 0: // A read of a whole share would hold two slices of each partition at once.
		most := max(p.share()/driftAskBatches, (askFactor+1)*t.bytes)
		t.size.ask = max(min(t.size.ask, most), driftAskBatches*t.batchBytes)
		t.size.needed = t.size.ask
	case t.size.whole:
		planned = int(first.Length)
		t.size.ask, t.size.needed = planned, planned
	}

	least := max(t.batchBytes, turnLeast)
	if known {
		planned = min(planned, t.forecast.neededBytes(planned))
	}
	if known && first.Length > extentMax { // It is one batch.
		least = int(first.Length)
	}
	return max(min(planned, t.size.ask), least)
}

// share is what the cache can keep of a partition between its turns.
func (p *pass) share() int {
	if p.ahead == nil {
		return math.MaxInt
	}
	return max(int(p.allowed.pieceBytes), sliceMin)
}

// limit bounds a turn.
func (p *pass) limit(t *turn) int { return min(p.req.Reads[t.i].MaxBytes, p.req.MaxBytes) }

// takesWhole tells that a turn is a whole piece, because the cache cannot keep one of each partition
// between their turns. Where the drift or the limit forbids that, pieces are fetched in slices.
func (p *pass) takesWhole(t *turn) bool {
	return t.drift == 0 && t.head.bytes > p.allowed.pieceBytes && t.head.bytes <= int64(p.limit(t))
}

// awaitIndex waits for the parts of the index that look-ups have lacked, and tells whether there were any.
// Without it, each of those partitions would make a GET of its own.
func (p *pass) awaitIndex(ctx context.Context) (waited bool) {
	now := time.Now()
	var lookUps sync.WaitGroup
	defer lookUps.Wait()

	for _, t := range p.queue {
		until := waitingSince(t.blocked, now).Add(patience)
		if t.blocked == nil || t.pending != nil || t.late(now) || !now.Before(until) || ctx.Err() != nil {
			continue
		}

		lookUps.Add(1)
		started := p.wait(func() {
			defer lookUps.Done()
			ctx, cancel := context.WithDeadline(ctx, until)
			defer cancel()
			t.forecast, t.blocked = p.lookUp(ctx, t)
		})
		if !started {
			lookUps.Done()
			break
		}
		waited = true
	}
	return waited
}
