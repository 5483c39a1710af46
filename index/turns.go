package index

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

// turns admits GETs to the connections, first come first served. Whoever takes
// longer than he should gives his place to who waits, and goes on behind them: so
// objects that hang or trickle, however many, only slow the reading of others.
type turns struct {
	*semaphore.Weighted
	waiting atomic.Int64
	// ahead admits read-ahead, and leaves connections over for who waits for data.
	ahead *semaphore.Weighted
	// data lets one GET of data at a time into the queue. So those of the index, which are
	// small and come one after the other, do not wait behind all of them each time.
	data *semaphore.Weighted
}

func newTurns(n int64) *turns {
	return &turns{Weighted: semaphore.NewWeighted(n), ahead: semaphore.NewWeighted(n - n/8), data: semaphore.NewWeighted(1)}
}

// errTurn ends an attempt whose connection others wait for.
var errTurn = errors.New("others wait for the connection")

// turnLook is how often a GET that is late looks whether others wait.
const turnLook = 100 * time.Millisecond

// connection is one GET's claim to a connection.
type connection struct {
	of    *turns
	data  bool // it queues with the GETs of data
	held  bool
	ahead bool // it has a place in turns.ahead too
}

// take waits for the connection, unless it is held.
func (c *connection) take(ctx context.Context) error {
	if c.held {
		return nil
	}
	c.of.waiting.Add(1)
	defer c.of.waiting.Add(-1)
	if c.data {
		if c.of.data.Acquire(ctx, 1) != nil {
			return context.Cause(ctx)
		}
		defer c.of.data.Release(1)
	}
	if c.held = c.of.Acquire(ctx, 1) == nil; !c.held {
		return context.Cause(ctx)
	}
	return nil
}

// leave gives back what is held.
func (c *connection) leave() {
	if c.held {
		c.of.Release(1)
	}
	if c.ahead {
		c.of.ahead.Release(1)
	}
	c.held, c.ahead = false, false
}

// yield is leave for a GET that is late. If it is of the index, it goes first no more.
func (c *connection) yield() {
	c.leave()
	c.data = true
}

// takeAhead waits for a connection for what nobody waits for; nil when ctx has ended.
func (t *turns) takeAhead(ctx context.Context) *connection {
	c := &connection{of: t, data: true, ahead: t.ahead.Acquire(ctx, 1) == nil}
	if !c.ahead || c.take(ctx) != nil {
		c.leave()
		return nil
	}
	return c
}

// turn returns a context for one attempt: once that has taken longer than it
// should, errTurn ends it as soon as somebody waits. end must be called.
func (t *turns) turn(ctx context.Context, should time.Duration) (_ context.Context, end func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	set := make(chan struct{})
	var late *time.Timer
	late = time.AfterFunc(should, func() {
		<-set
		switch {
		case ctx.Err() != nil:
		case t.waiting.Load() > 0:
			cancel(errTurn)
		default:
			late.Reset(turnLook)
		}
	})
	close(set)
	return ctx, func() { late.Stop(); cancel(nil) }
}
