package wire

import (
	"context"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
)

// budget is a count of bytes shared by all connections, first come first served.
type budget struct {
	sem     *semaphore.Weighted
	total   int64
	waiting atomic.Int32
}

func newBudget(total int64) *budget {
	return &budget{sem: semaphore.NewWeighted(total), total: total}
}

// take waits for n bytes (at most the whole budget) and returns how many to give back.
func (b *budget) take(ctx context.Context, n int64) (int64, error) {
	n = min(max(n, 0), b.total)
	if b.sem.TryAcquire(n) { // the common case, without the context's cost
		return n, nil
	}
	b.waiting.Add(1)
	defer b.waiting.Add(-1)
	if err := b.sem.Acquire(ctx, n); err != nil {
		return 0, err
	}
	return n, nil
}

// short tells whether somebody waits for bytes.
func (b *budget) short() bool { return b.waiting.Load() > 0 }

func (b *budget) give(n int64) {
	if n > 0 {
		b.sem.Release(n)
	}
}

// requestMemory is queued.max.request.bytes in parts. A request takes its body's
// bytes before they are read, and what decoding and handling make of them once they are all
// there: two parts, so that nobody who holds one waits for somebody who waits for
// the other. Each has a reserve for small requests alone, which pass when large
// ones have used up the rest: heartbeats decide who is alive.
type requestMemory struct {
	bodies, decoded memoryPart
	// listings stands in for decoded for requests with records. They may wait long for a shard,
	// and must neither hold up the others nor wait for them.
	listings *budget
}

type memoryPart struct{ all, small *budget }

func newRequestMemory(total int64) requestMemory {
	share := total / 64
	return requestMemory{
		bodies:   memoryPart{newBudget(40 * share), newBudget(share)},
		decoded:  memoryPart{newBudget(16 * share), newBudget(4 * share)},
		listings: newBudget(3 * share),
	}
}

// chargeDecoding waits for n bytes for decoding and handling a request of the given size.
//
// One that needs more than its whole part takes that, and borrows the rest from the bodies' part.
// It cannot wait there, since others who hold bodies wait for what it has.
func (f *frame) chargeDecoding(ctx context.Context, a *API, size int, n int64) (err error) {
	m := &f.srv.requests
	part := m.decoded
	if a.Records {
		if n <= smallListing {
			return nil
		}
		part = memoryPart{all: m.listings}
	}

	lender := m.bodies.all
	if most := part.all.total + lender.total*3/4; n > most {
		return fmt.Errorf("its entries would take %d MiB of memory, expected at most %d: split the request, or raise queued.max.request.bytes", n>>20, most>>20)
	}

	small := !a.Records && size <= smallRequest && n <= part.small.total/2
	f.decoded, err = part.take(ctx, small, n)
	lacking := n - f.decoded.n
	if err != nil || lacking == 0 {
		return err
	}

	if !lender.sem.TryAcquire(lacking) {
		return fmt.Errorf("its entries would take %d MiB of memory, which other requests hold: try again, or raise queued.max.request.bytes", n>>20)
	}
	f.borrowed = charge{lender, lacking}
	return nil
}

// charge is what a request has taken of a budget.
type charge struct {
	from *budget
	n    int64
}

func (c *charge) release() { c.keep(0) }

// keep gives back what goes beyond n bytes.
func (c *charge) keep(n int64) {
	if c.n > n {
		c.from.give(c.n - n)
		c.n = n
	}
}

// take charges n bytes, to the reserve when the part is used up and the request is small.
func (p *memoryPart) take(ctx context.Context, small bool, n int64) (charge, error) {
	from := p.all
	if small {
		if n = min(n, from.total); from.sem.TryAcquire(n) {
			return charge{from, n}, nil
		}
		from = p.small
	}
	n, err := from.take(ctx, n)
	return charge{from, n}, err
}

// whole tells whether nothing of the budget is taken.
func (b *budget) whole() bool {
	if !b.sem.TryAcquire(b.total) {
		return false
	}
	b.give(b.total)
	return true
}

func (m *requestMemory) budgets() []*budget {
	return []*budget{m.bodies.all, m.bodies.small, m.decoded.all, m.decoded.small, m.listings}
}

// whole tells whether no request holds memory.
func (m *requestMemory) whole() bool {
	for _, b := range m.budgets() {
		if !b.whole() {
			return false
		}
	}
	return true
}
