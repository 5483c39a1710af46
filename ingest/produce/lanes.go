package produce

import (
	"context"
	"sync"
	"time"

	"thermocline/ingest/internal/backend"
	"thermocline/wal/shard"
	"thermocline/wal/sleep"
)

// lanes queues one connection's proposals for shards that are busy. Each such shard has a lane, so
// that it delays neither other shards nor the connection, and no batch overtakes another. A lane
// and its goroutine live until it is empty, even if the client has gone.
//
// A request's timeout does not run while it waits here. Kafka would not have read it yet, and its
// producer would send again what is about to be written.
type lanes struct {
	mu      sync.Mutex
	byShard map[backend.Replica][]*proposal
	queued  int           // the sum of requestsIn over the lanes
	room    chan struct{} // closed when a proposal leaves, and nil while nobody waits for that
}

// submit offers a proposal to its shard, or queues it. It blocks only while maxQueued are queued.
func (l *lanes) submit(p *proposal) {
	server := p.h.o.Wire
	ctx := p.req.wire.Context()

	for paused := false; ; paused = true {
		l.mu.Lock()
		lane, busy := l.byShard[p.replica]
		if !busy && p.offer() {
			l.mu.Unlock()
			if paused {
				p.req.resumeTimeout()
			}
			return
		}
		if !paused {
			p.req.results.pause()
		}

		// The further parts of a request take no place, or one large request would block the other shards.
		continues := busy && lane[len(lane)-1].req == p.req
		if continues || l.queued < maxQueued {
			if l.byShard == nil {
				l.byShard = map[backend.Replica][]*proposal{}
			}
			l.byShard[p.replica] = append(lane, p)
			p.deadline = p.req.queueDeadline()
			if !continues {
				l.queued++
			}
			l.mu.Unlock()

			if !busy {
				server.Go(func() { l.drain(server.Cut(), p.replica) })
			}
			return
		}

		// The lanes are full: the connection waits until a proposal leaves one.
		if l.room == nil {
			l.room = make(chan struct{})
		}
		room := l.room
		l.mu.Unlock()

		select {
		case <-room:
		case <-ctx.Done():
			p.fail(ctx.Err())
			p.req.resumeTimeout()
			return
		}
	}
}

// drain offers a lane's proposals until it is empty. ctx ends when the server cuts its connections.
func (l *lanes) drain(ctx context.Context, r backend.Replica) {
	backoff := sleep.Backoff{Min: queuePoll, Max: queuePollMax}
	for tries := 0; ; tries++ {
		taken, empty := l.advance(ctx, r)
		if empty {
			return
		}

		if taken > 0 {
			tries = 0
		}
		sleep.For(ctx, backoff.Pause(tries))
	}
}

// advance offers a lane's proposals in order, as far as the shard takes them. When the first one
// has timed out, those behind it fail with it, or they would overtake it. They fail under the lock,
// so that the next batch finds either the lane or their refusals.
func (l *lanes) advance(ctx context.Context, r backend.Replica) (taken int, empty bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	lane := l.byShard[r]
	n := 0
	for n < len(lane) && lane[n].offer() {
		n++
	}

	if n > 0 && n < len(lane) {
		lane[n].deadline = lane[n].req.queueDeadline()
	}

	if n < len(lane) && (ctx.Err() != nil || !time.Now().Before(lane[n].deadline)) {
		for ; n < len(lane); n++ {
			lane[n].fail(shard.ErrBusy)
		}
	}

	if n == 0 {
		return 0, false
	}

	for _, p := range lane[:n] {
		p.req.resumeTimeout()
	}
	l.queued -= requestsIn(lane) - requestsIn(lane[n:])
	if l.room != nil {
		close(l.room)
		l.room = nil
	}

	if n == len(lane) {
		delete(l.byShard, r)
		return n, true
	}
	l.byShard[r] = lane[n:]
	return n, false
}

// requestsIn counts the requests whose proposals are in a lane.
func requestsIn(lane []*proposal) int {
	n := 0
	for i, p := range lane {
		if i == 0 || p.req != lane[i-1].req {
			n++
		}
	}
	return n
}
