package index

import (
	"cmp"
	"context"
	"errors"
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

// pass is one try to fill a response: it chooses partitions, tells the index of them, reads, and cuts.
type pass struct {
	*Fetcher
	req      *FetchRequest
	consumer *consumer
	members  []*member
	answers  []Answer

	// queue has the partitions that may be served, in order. heldBack are too far ahead for that.
	queue, heldBack []*turn
	allowed         allowance

	// answered tells that a partition has got Data, and stalled that one waits for the store. learned tells
	// that another pass would choose differently.
	answered, stalled, learned bool
	// lateAt, if set, is when the first of the reads that the pass has lacked will be late.
	lateAt time.Time
}

// turn is one partition in a pass.
type turn struct {
	*member
	i      int // in the request
	owed   bool
	chosen bool
	// ask bytes are read if they are there, and needed ones are waited for. whole tells that they are
	// the rest of a piece, and are not to be cut.
	ask, needed int
	whole       bool

	forecast *forecast
	// blocked is why there is none. It is nil before the first try.
	blocked error

	data *Data
	// batches describe data. The response has the first taken of them.
	batches []timedBatch
	taken   int
}

func (p *pass) run(ctx context.Context) {
	p.enqueue(time.Now())
	p.choose()
	if p.awaitIndex(ctx) {
		p.choose()
	}

	if p.ahead != nil {
		held := p.expect()
		defer p.ahead.data.unpinAll(held)
		p.ahead.data.awaitAll(ctx, held, p.patience())
	}

	p.readChosen(time.Now())
	p.cut(time.Now())
}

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
		if t := &turns[i]; t.time <= t.horizon(slowest) {
			p.queue = append(p.queue, t)
		} else {
			p.heldBack = append(p.heldBack, t)
		}
	}

	if p.ahead != nil {
		p.allowed = p.ahead.allowance(now)
	}
}

// choose puts the queue in order, and chooses from its front until the response would be full.
func (p *pass) choose() {
	p.estimateTimes()
	slices.SortStableFunc(p.queue, func(a, b *turn) int {
		switch {
		case a.owed && !b.owed:
			return -1
		case b.owed && !a.owed:
			return 1
		case p.planted == newestFirst:
			return cmp.Compare(b.age(), a.age())
		}
		return cmp.Compare(a.age(), b.age())
	})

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
		t.forecast, t.blocked = p.lookUp(noWait, t)
	}

	if t.forecast == nil {
		return piece{}, false
	}

	first, ok := t.forecast.piece(0)
	t.pieceBytes = int64(first.Length)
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
	t.ask = min(askFactor*max(planned, t.bytes), p.limit(t))
	t.needed = min(planned, t.ask) * 7 / 8 // A piece that would only just begin in the turn is not worth a wait.
	t.whole = known && p.takesWhole(t)

	switch {
	case t.drift > 0:
		t.ask = max(t.ask, driftAskBatches*t.batchBytes)
		t.needed = t.ask
	case t.whole:
		planned = int(first.Length)
		t.ask, t.needed = planned, planned
	}

	if known {
		planned = min(planned, t.forecast.neededBytes(planned))
	}
	return max(min(planned, t.ask), t.batchBytes, turnLeast)
}

// limit bounds a turn.
func (p *pass) limit(t *turn) int { return min(p.req.Reads[t.i].MaxBytes, p.req.MaxBytes) }

// takesWhole tells that a turn is a whole piece, because the cache cannot keep one of each partition
// between their turns. Where the drift or the limit forbids that, pieces are fetched in slices.
func (p *pass) takesWhole(t *turn) bool {
	return t.drift == 0 && t.pieceBytes > p.allowed.pieceBytes && t.pieceBytes <= int64(p.limit(t))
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

// expect tells the index what the chosen partitions read now, and what all will read next. It returns
// the spans that are worth waiting for, held.
func (p *pass) expect() []*span {
	var prompt, late []*forecast
	for _, t := range p.queue {
		if !t.chosen || t.forecast == nil || t.pending != nil {
			continue
		}

		f := p.foresee(t)
		f.needed = int64(max(t.needed, 1))
		if t.late(p.allowed.now) {
			late = append(late, f)
		} else {
			prompt = append(prompt, f)
		}
	}

	held := p.ahead.expect(prompt, p.waitingTheirTurn, &p.consumer.listing, &p.allowed)
	if len(late) > 0 {
		p.ahead.data.unpinAll(p.ahead.expect(late, noOthers, &relisting{}, &p.allowed))
	}
	return held
}

// foresee completes the forecast of a turn that has its size.
func (p *pass) foresee(t *turn) *forecast {
	f := t.forecast
	p.ahead.size(f, &t.stream, int64(t.ask), &p.allowed)

	f.files = f.files && f.neededBytes(fileAnswerMin) >= fileAnswerMin
	if t.whole {
		f.sliceBytes = 0
	}
	return f
}

// waitingTheirTurn returns the forecasts of the partitions that are not chosen. Those without a window of
// their own get their next piece if they are next in line.
func (p *pass) waitingTheirTurn() (all []*forecast) {
	recent := float64(p.req.MaxBytes)
	for _, t := range p.queue {
		recent += t.recent.value(p.allowed.now)
	}
	inLine := min(int64(aheadFactor*recent), p.allowed.total)

	for i, t := range slices.Concat(p.queue, p.heldBack) {
		flows := t.recent.value(p.allowed.now) >= 1 && !p.takesWhole(t)
		isNext := inLine > 0 && i < len(p.queue)
		if t.chosen || t.late(p.allowed.now) || !flows && !isNext {
			continue
		}

		if p.size(t); t.forecast == nil {
			continue
		}

		f := p.foresee(t)
		if !flows {
			f.window = max(f.window, 1)
			inLine -= max(t.pieceBytes, f.window, turnLeast)
		}
		all = append(all, f)
	}
	return all
}

// readChosen reads what is there, and starts reads of the rest.
func (p *pass) readChosen(now time.Time) {
	for _, t := range p.queue {
		if !t.chosen {
			continue
		}

		wasLate := t.late(now)
		if t.pending != nil {
			p.takeOver(t, now)
		}
		if t.pending == nil && t.data == nil && p.answers[t.i].Err == nil {
			p.readNow(t, now)
		}
		if t.data != nil {
			continue
		}

		p.learned = p.learned || t.late(now) && !wasLate
		p.stalled = p.stalled || p.answers[t.i].Err == nil
		if at := t.waitingSince.Add(p.patience()); t.pending != nil && t.failure == nil && now.Before(at) && (p.lateAt.IsZero() || at.Before(p.lateAt)) {
			p.lateAt = at
		}
	}
}

// readNow takes what the cache has, or else starts a read that waits.
func (p *pass) readNow(t *turn, now time.Time) {
	req := p.request(t)
	req.MaxBytes = t.ask
	data, err := p.read(noWait, &req)

	switch {
	case err == nil:
		t.data = data
		t.recover()
	case errors.Is(err, context.Canceled) || isUnavailable(err):
		t.pending = p.startRead(req, p.consumer.finished)
		if t.waitingSince.IsZero() {
			t.waitingSince = waitingSince(err, now)
		}
	default:
		t.fail(err, now)
		p.answers[t.i].Err = err
	}
}

// takeOver takes the result of a pending read, if that has finished. Its records may have expired.
func (p *pass) takeOver(t *turn, now time.Time) {
	if !closed(t.pending.done) {
		return
	}

	if t.settle(now); t.pending == nil {
		p.answers[t.i].Err = t.failure
		return
	}

	t.data = <-t.pending.result
	t.pending = nil
}
