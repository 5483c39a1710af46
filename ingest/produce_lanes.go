package ingest

import (
	"context"
	"errors"
	"sync"
	"time"

	"thermocline/ingest/partition"
	"thermocline/wal/shard"
)

// lanes holds what one connection has for shards whose queues are full: a lane
// for each shard, in the order in which it came, so that a busy shard holds back
// neither the others nor the connection, and no batch overtakes another. What
// comes for a shard that has a lane goes to the lane's end. A lane lives as long
// as something waits in it, and so does its goroutine; also when the client has
// sent all it had and gone.
type lanes struct {
	mu      sync.Mutex
	byShard map[Replica][]*produceGroup
	waiting int
	room    chan struct{} // closed and replaced when something has left
}

// propose offers g to its shard, or lets it wait there. It returns once g has a
// place: at once, but for a connection that has maxWaitingGroups waiting.
func (l *lanes) propose(g *produceGroup) {
	op := g.op
	for {
		l.mu.Lock()
		line, busy := l.byShard[g.replica]
		if !busy && g.offer() {
			l.mu.Unlock()
			return
		}
		if l.waiting < maxWaitingGroups {
			if l.byShard == nil {
				l.byShard = map[Replica][]*produceGroup{}
			}
			l.byShard[g.replica] = append(line, g)
			l.waiting++
			l.mu.Unlock()
			if !busy {
				op.srv.wire.Go(func() { l.serve(op.srv.wire.Cut(), g.replica) })
			}
			return
		}
		if l.room == nil {
			l.room = make(chan struct{})
		}
		room := l.room
		l.mu.Unlock()
		select {
		case <-room:
		case <-op.r.Context().Done():
			g.refuse(op.r.Context().Err())
			return
		}
	}
}

// serve offers the first of a lane until it is taken or its time is up. Then
// those behind it are refused with it: taken alone, they would overtake it. ctx
// ends when connections are cut.
func (l *lanes) serve(ctx context.Context, r Replica) {
	tick := time.NewTicker(queuePoll)
	defer tick.Stop()
	for !l.advance(ctx, r) {
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// advance lets go of what need not wait any more; true if that was all. What is
// refused is so before the lane ends, and the next batch finds none.
func (l *lanes) advance(ctx context.Context, r Replica) (empty bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	line := l.byShard[r]
	n := 0
	for n < len(line) && line[n].offer() {
		n++
	}
	if n < len(line) && (ctx.Err() != nil || !time.Now().Before(line[n].until)) {
		for ; n < len(line); n++ {
			line[n].refuse(shard.ErrBusy)
		}
	}
	if l.waiting -= n; n > 0 && l.room != nil {
		close(l.room)
		l.room = nil
	}
	if n == len(line) {
		delete(l.byShard, r)
		return true
	}
	l.byShard[r] = line[n:]
	return false
}

// offer proposes the group once. It returns false when the shard is busy; any
// other refusal is the group's outcome.
func (g *produceGroup) offer() bool {
	if err := g.overtakes(); err != nil {
		g.refuse(err)
		return true
	}
	err := g.replica.Propose(g.proposal)
	if errors.Is(err, shard.ErrBusy) {
		return false
	}
	if err != nil {
		g.refuse(err)
	}
	return true
}

// overtakes returns why one of the group's batches may not be written yet: one
// before it was refused since the group has passed the gate.
func (g *produceGroup) overtakes() error {
	refusals := &clientOf(g.op.r).refusals
	if refusals.none() {
		return nil
	}
	for i, at := range g.results {
		c, ok := g.commands[i].(*partition.Produce)
		if !ok { // the beginning of a transaction, or a mirror's copy: neither has a sequence
			continue
		}
		if err := refusals.check(g.op.results[at].place, g.replica.State(), c.Key); err != nil {
			return err
		}
	}
	return nil
}

// refuse ends a group that its shard has not taken.
func (g *produceGroup) refuse(err error) {
	g.proposal.Copied()
	g.proposal.Done(refused(len(g.commands), err))
}
