package index

import (
	"context"
	"errors"
	"slices"
	"time"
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

	planning Planning
}

// turn is one partition in a pass.
type turn struct {
	*member
	i      int // in the request
	owed   bool
	rank   int64 // orders the queue
	chosen bool
	size   turnSize

	forecast *forecast
	// blocked is why there is none. It is nil before the first try.
	blocked error

	data *Data
	// batches describe data. The response has the first taken of them.
	batches []timedBatch
	taken   int
}

// turnSize is how much is read for a turn.
type turnSize struct {
	// ask bytes are read if they are there, and needed ones are waited for.
	ask, needed int
	// whole tells that they are the rest of a piece, and are not to be cut.
	whole bool
}

func (p *pass) run(ctx context.Context) {
	p.enqueue(time.Now())
	p.choose()
	if p.awaitIndex(ctx) {
		p.choose()
	}

	if p.ahead != nil {
		held := p.expect(ctx)
		defer p.ahead.data.unpinAll(held)
		p.ahead.data.awaitAll(ctx, held, p.patience())
	}

	p.readChosen(time.Now())
	p.cut(time.Now())
	p.planning.Pause()
}

// expect tells the index what the chosen partitions read now, and what all will read next. It returns
// the spans that are worth waiting for, held.
func (p *pass) expect(ctx context.Context) []*span {
	var prompt, late []*forecast
	for _, t := range p.queue {
		if !t.chosen || t.forecast == nil || t.pending != nil {
			continue
		}

		f := p.foresee(t)
		f.needed = int64(max(t.size.needed, 1))
		if t.late(p.allowed.now) {
			late = append(late, f)
		} else {
			prompt = append(prompt, f)
		}
	}

	held := p.ahead.expect(ctx, prompt, p.waitingTheirTurn, &p.consumer.listing, &p.allowed)
	if len(late) > 0 {
		p.ahead.data.unpinAll(p.ahead.expect(noWait, late, noOthers, &relisting{}, &p.allowed))
	}
	return held
}

// foresee completes the forecast of a turn that has its size.
func (p *pass) foresee(t *turn) *forecast {
	f := t.forecast
	p.ahead.size(f, &t.stream, int64(t.size.ask), &p.allowed)

	f.files = f.files && f.neededBytes(fileAnswerMin) >= fileAnswerMin
	if t.drift == 0 {
		f.wholeBytes = int64(p.limit(t))
	}
	return f
}

// waitingTheirTurn returns the forecasts of the partitions that are not chosen. Those without a window of
// their own get their next piece if they are next in line.
func (p *pass) waitingTheirTurn() (all []*forecast) {
	defer p.planning.Pause()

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
			inLine -= max(t.head.bytes, f.window, turnLeast)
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
		if t.pending != nil && t.failure == nil {
			p.noteLateAt(t.waitingSince.Add(p.patience()), now)
		}
	}
}

func (p *pass) noteLateAt(at, now time.Time) {
	if now.Before(at) && (p.lateAt.IsZero() || at.Before(p.lateAt)) {
		p.lateAt = at
	}
}

// readNow takes what the cache has, or else starts a read that waits.
func (p *pass) readNow(t *turn, now time.Time) {
	p.planning.Step()
	req := p.request(t)
	req.MaxBytes = t.size.ask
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
