package ingest

import (
	"time"

	"thermocline/ingest/partition"
)

// await looks until there is enough, something urgent, or no time left. It looks
// when something that it can see has changed, and at least every lookAgain: not
// everything that matters wakes a Waiter (leadership, a topic made anew).
func (op *fetchOp) await() {
	w := op.watch()
	if w != nil && op.session.rests(op.srv.lookAgain) && !op.rest(w) {
		return
	}
	for {
		if w != nil {
			w.Rearm()
		}
		op.look(false)
		if op.awaitMove() {
			w = nil // to subscribe anew: it may be in another shard of this broker now
			continue
		}
		at, done := op.next(time.Now())
		if done {
			break
		}
		if w == nil {
			if w = partition.NewWaiter(); !op.park() {
				break
			}
			defer w.Close()
			if !op.subscribe(w) {
				break
			}
			continue // with a look, since the subscription began after the last one
		}
		if !op.sleep(w, at) && op.ctx.Err() != nil {
			return
		}
	}
	if op.seen.under > 0 {
		op.look(true) // what is not there in time leaves its room to others
	}
}

// awaitMove waits for a partition that the last look has found between two shards: in a moment it is
// served here, or the client can be told where. It tells whether that has come.
func (op *fetchOp) awaitMove() bool {
	if op.seen.moving.replica == nil {
		return false
	}
	op.moves.most = fetchCreationWait
	return op.srv.await(op.ctx, op.seen.moving, &op.moves, func(t target) bool { return op.srv.placed(t, false) })
}

// rest waits in place of a first look, which would find nothing. It returns false when
// there is nothing to look for any more: the time is up, or the client has gone.
func (op *fetchOp) rest(w *partition.Waiter) bool {
	if !time.Now().Before(op.deadline) {
		return false
	}
	at := op.session.looked.Add(op.srv.lookAgain)
	if op.deadline.Before(at) {
		at = op.deadline
	}
	return op.sleep(w, at) || op.ctx.Err() == nil && time.Now().Before(op.deadline)
}

// sleep waits until that time; true if something has happened before.
func (op *fetchOp) sleep(w *partition.Waiter, until time.Time) (woken bool) {
	if op.timer == nil {
		op.timer = time.NewTimer(time.Until(until))
	} else {
		op.timer.Reset(time.Until(until))
	}
	defer op.timer.Stop()
	select {
	case <-w.C():
		return true
	case <-op.wake:
		return true
	case <-op.timer.C:
	case <-op.ctx.Done():
	}
	return false
}

// next tells whether the fetch can be answered after a look, and if not, when to
// look again.
func (op *fetchOp) next(now time.Time) (at time.Time, done bool) {
	l := &op.seen
	enough := l.urgent || l.left || len(op.parts) == 0 || l.planned >= op.ask.minBytes
	if enough || !now.Before(op.deadline) && l.soon.IsZero() {
		if l.under == 0 {
			return now, true
		}
		if op.grace.IsZero() {
			op.grace = now.Add(coldGrace)
		}
		return op.grace, !now.Before(op.grace)
	}
	at = now.Add(op.srv.lookAgain)
	if !l.soon.IsZero() && l.soon.Before(at) {
		at = l.soon
	}
	if l.short {
		at = now.Add(op.srv.coldReads.pause())
	}
	if now.Before(op.deadline) && op.deadline.Before(at) {
		at = op.deadline
	}
	return at, false
}

// park charges what a fetch without a session keeps while it waits; false when
// there is no room, so that it is answered at once.
func (op *fetchOp) park() bool {
	if op.incremental || op.parked > 0 {
		return true // a session's partitions are counted there
	}
	n := int64(len(op.parts)) * parkedPartition
	if !op.srv.polls.TryAcquire(n) {
		return false
	}
	op.parked = n
	return true
}

// watch returns the waiter of a session, subscribed to all its partitions; nil
// without a session, or when a partition cannot be watched.
func (op *fetchOp) watch() *partition.Waiter {
	s := op.session
	if s == nil || !op.park() {
		return nil
	}
	if !s.watched {
		s.unwatch()
		s.waiter = partition.NewWaiter()
		if s.watched = op.subscribe(s.waiter) && op.seen.unwatched == 0; !s.watched {
			s.unwatch()
			return nil
		}
	}
	return s.waiter
}

// subscribe asks every replica concerned to wake this fetch; false when one
// has no room for it.
func (op *fetchOp) subscribe(w *partition.Waiter) bool {
	op.seen.unwatched = 0
	for _, p := range op.parts {
		row, err := op.topic(p)
		if err != nil {
			op.seen.unwatched++
			continue
		}
		t, err := op.srv.locate(row, p.partition)
		if err != nil {
			op.seen.unwatched++
		} else if !t.replica.State().Subscribe(w, t.key) {
			return false
		}
		p.watching, p.watchedIn = row.ID, t.shard
	}
	return true
}
