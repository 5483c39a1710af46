package wire

import (
	"context"
	"slices"
	"sync"
)

// promptMax is how many requests may be under way on a connection whose responses are written by
// whoever finishes them. With more, the writer gathers several for each system call.
const promptMax = 2

// pipeline holds a connection's requests in order, from the reader to the writer. The writer
// sleeps until the first of them is finished, and does not wake even then if its finisher can
// write the response (Request.FinishPromptly).
type pipeline struct {
	wake, room chan struct{} // each has room for one

	mu       sync.Mutex
	requests []*Request
	// writing: somebody has taken requests, and has not disposed of them yet.
	writing bool
	// handedOver: a finisher has left the rest of its writing to the writer.
	handedOver bool
	// closed: the reader has ended. cut: the writer aborts what is not finished.
	closed, cut bool
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// push adds a request once there is room; false if ctx ends first.
func (c *conn) push(ctx context.Context, r *Request) bool {
	p := &c.pipeline

	p.mu.Lock()
	for len(p.requests) > maxPipelined {
		p.mu.Unlock()
		select {
		case <-p.room:
		case <-ctx.Done():
			return false
		}
		p.mu.Lock()
	}

	p.requests = append(p.requests, r)
	c.awaited.Store(p.requests[0])
	if p.cut {
		signal(p.wake)
	}
	p.mu.Unlock()
	return true
}

// close tells the writer that no more requests come.
func (p *pipeline) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	signal(p.wake)
}

// finish makes a request's response ready to leave. With prompt, the caller may write it.
func (r *Request) finish(prompt bool) {
	c, p := r.conn, &r.conn.pipeline

	p.mu.Lock()
	r.ready = true
	if p.writing || len(p.requests) == 0 || p.requests[0] != r {
		p.mu.Unlock()
		return
	}

	if !prompt || c.writer.direct == nil || len(p.requests) > promptMax {
		p.mu.Unlock()
		signal(p.wake)
		return
	}

	// The response is first in its line, and the writer is idle: this goroutine tries to write it.
	c.take(1)
	p.mu.Unlock()
	written := c.writer.tryWrite()

	p.mu.Lock()
	p.writing = !written
	p.handedOver = !written
	if !written || p.closed || p.cut || len(p.requests) > 0 && p.requests[0].ready {
		signal(p.wake)
	}
	p.mu.Unlock()
}

// take begins a write of the finished requests at the front, up to most. The pipeline is locked.
func (c *conn) take(most int) {
	p := &c.pipeline
	n := 0
	for n < min(most, len(p.requests)) && p.requests[n].ready {
		n++
	}

	c.writer.taken = append(c.writer.taken, p.requests[:n]...)
	p.writing = true
	p.requests = slices.Delete(p.requests, 0, n)

	if len(p.requests) > 0 {
		c.awaited.Store(p.requests[0])
	} else {
		c.awaited.Store(nil)
	}
	signal(p.room)
}

// awaitResponses waits until the writer has responses to write; false at the end. When connections
// are cut, what is unanswered stays so.
func (c *conn) awaitResponses() bool {
	p, cut := &c.pipeline, c.srv.cut.Done()
	for {
		p.mu.Lock()
		var unanswered *Request
		switch {
		case p.handedOver:
			p.handedOver = false
			p.mu.Unlock()
			return true
		case p.writing:
		case len(p.requests) == 0 && p.closed:
			p.mu.Unlock()
			return false
		case len(p.requests) > 0 && p.requests[0].ready:
			c.take(maxGathered)
			p.mu.Unlock()
			return true
		case len(p.requests) > 0 && p.cut:
			unanswered = p.requests[0]
		}

		if p.cut {
			cut = nil
		}
		p.mu.Unlock()

		if unanswered != nil {
			unanswered.Abort(ErrServerClosed)
		}

		select {
		case <-p.wake:
		case <-cut:
			p.mu.Lock()
			p.cut = true
			p.mu.Unlock()
		}
	}
}

// written ends the writer's write.
func (p *pipeline) written() {
	p.mu.Lock()
	p.writing = false
	p.mu.Unlock()
}
