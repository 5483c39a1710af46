package shard

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"thermocline/wal/sleep"
	"thermocline/wal/transport"
)

// Sender gathers heartbeats, so that those for one peer share a write. It is a *transport.Transport.
type Sender interface {
	// Gather is Config.Send, but a heartbeat may wait for Flush.
	Gather(m *transport.Message)
	Flush()
}

// Pulse gives the idle shards of one broker their ticks. The broker then wakes once for all of them,
// and their heartbeats reach a peer together.
//
// It also sends each peer one heartbeat for all the idle shards that they have in common. Those that
// the peers' heartbeats name too become quiescent. A shard goes back to its own timer as soon as it has
// work, and so do all of them when Run ends.
//
// The zero value is ready for use.
type Pulse struct {
	mu sync.Mutex
	// joined has room for one, and is nil unless Run runs.
	joined chan struct{}
	// resting are the shards whose tickers belong to the pulse. A runner has one ticker, which bounds them.
	resting []restingShard

	beats beats
}

type restingShard struct {
	runner *Runner
	ticker *ticker
}

// join takes over a ticker until its next ticks are due, and returns false if the pulse does not run.
func (p *Pulse) join(r *Runner, t *ticker) bool {
	if p == nil {
		return false
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.joined == nil {
		return false
	}

	t.pulsed = true
	p.resting = append(p.resting, restingShard{runner: r, ticker: t})
	select {
	case p.joined <- struct{}{}:
	default:
	}
	return true
}

// Run delivers ticks until ctx ends. The heartbeats that they cause leave through out.
func (p *Pulse) Run(ctx context.Context, out Sender) {
	// A timer of the runtime would also wake its monitor thread, which costs more than the ticks do.
	var pause sleep.Exact
	defer pause.Close()
	p.run(ctx, out, pause.Wait)
}

// run takes the function that waits, since a simulated clock cannot fire the kernel's timer.
func (p *Pulse) run(ctx context.Context, out Sender, wait func(context.Context, time.Duration)) {
	joined := p.open()
	defer p.close()

	gather := out.Gather
	var due []restingShard
	for ctx.Err() == nil {
		next, found := p.earliest()
		if !found {
			select {
			case <-joined:
			case <-ctx.Done():
			}
			continue
		}

		wait(ctx, time.Until(next))
		due = p.takeDue(due[:0], time.Now())
		for _, s := range due {
			s.tick(gather)
		}
		if len(due) > 0 {
			p.beat(due[0].runner.c.Core.ID, gather)
		}
		out.Flush()
		clear(due)
	}
}

// beat sends the broker's heartbeats that are due.
func (p *Pulse) beat(self ReplicaID, gather func(*transport.Message)) {
	p.mu.Lock()
	slices.SortFunc(p.resting, func(a, b restingShard) int { return cmp.Compare(a.ticker.mark.shard, b.ticker.mark.shard) })
	marks := marksByPeer(p.resting)
	p.mu.Unlock()

	for _, m := range p.beats.due(uint64(self), marks, time.Now()) {
		gather(m)
	}
}

func (p *Pulse) open() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.joined = make(chan struct{}, 1)
	return p.joined
}

// close gives all tickers back.
func (p *Pulse) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.resting {
		s.ticker.arm()
	}
	p.resting = nil
	p.joined = nil
}

// earliest returns when the next ticks are due. A shard that joins later has just ticked, so its own are not due sooner.
func (p *Pulse) earliest() (next time.Time, found bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.resting {
		if !found || s.ticker.next.Before(next) {
			next = s.ticker.next
			found = true
		}
	}
	return next, found
}

// takeDue moves the shards whose ticks are due to the end of due.
func (p *Pulse) takeDue(due []restingShard, now time.Time) []restingShard {
	p.mu.Lock()
	defer p.mu.Unlock()

	later := p.resting[:0]
	for _, s := range p.resting {
		if s.ticker.next.After(now) {
			later = append(later, s)
		} else {
			due = append(due, s)
		}
	}

	clear(p.resting[len(later):])
	p.resting = later
	return due
}

// tick delivers the ticks in a borrowed turn. It never waits for a shard: one that is at work takes them itself.
func (s restingShard) tick(gather func(*transport.Message)) {
	r := s.runner
	if !r.turn.borrow() {
		s.ticker.arm()
		return
	}

	r.outlet.pass = gather
	r.pass()
	s.ticker.deliver(r)
	r.outlet.pass = r.c.Send
	r.turn.giveBack()
}
