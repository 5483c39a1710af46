package shard

import (
	"context"
	"sync/atomic"

	"thermocline/wal"
)

// Waking a goroutine costs more than a small request does. So whoever brings a shard work takes a
// turn at the core itself, if nobody else has one: the connection with a proposal or a peer's
// message, the log with a completed append. Such a borrowed turn must not hold its lender up:
//
//   - It takes only light work (queues.light), and leaves the rest to the shard's goroutine.
//   - It never waits for the log, and does not begin while that is backlogged.
//   - It ends after a few passes.

// borrowedPasses covers the work that was brought, and what came meanwhile.
const borrowedPasses = 3

// promptLog is a Log that takes appends without waiting. Only with one are turns borrowed.
type promptLog interface {
	Enqueue(a *wal.Append)
	Backlogged() bool
}

// turn belongs to whoever drives the core, but for log and appending.
type turn struct {
	r   *Runner
	log promptLog
	// appending tells whether payloads are on their way to the log.
	appending atomic.Bool
	borrowed  bool
	inputs    inputs
	proposals []*Proposal
}

// work sees to it that what the caller has queued is taken: by the caller itself if inline allows.
func (t *turn) work(inline bool) {
	if inline && t.borrow() {
		t.giveBack()
	} else {
		t.r.queues.signal()
	}
}

func (t *turn) borrow() bool {
	if t.log == nil || t.log.Backlogged() || !t.r.queues.borrow() {
		return false
	}
	t.borrowed = true
	return true
}

// giveBack does what waits, and ends a borrowed turn.
func (t *turn) giveBack() {
	passes := 1
	for t.r.pass() && passes < borrowedPasses {
		passes++
	}

	t.borrowed = false
	t.r.queues.giveBack(passes == borrowedPasses)
	t.r.queues.signal()
}

// askPromptly is ask for a quick function without I/O, which may run in a borrowed turn.
func askPromptly[T any](ctx context.Context, r *Runner, fn func() T) (response T, err error) {
	if !r.turn.borrow() {
		return ask(ctx, r.queues, fn)
	}
	defer r.turn.giveBack()

	r.guard(func() {
		response = fn()
		r.drain()
	})
	return response, nil
}

// submit hands an append to the log.
func (t *turn) submit(s SubmitAppend) {
	id, snapshot := s.ID, s.Append.Snapshot != nil
	s.Append.Done = func(err error) {
		if t.r.queues.appended(appendDone{id: id, err: err}, snapshot) {
			t.work(err == nil)
		}
	}

	if t.borrowed {
		t.log.Enqueue(s.Append)
	} else {
		t.r.c.Log.Submit(s.Append)
	}
}

// appendDone is guard for the log's response to an append.
func (t *turn) appendDone(done appendDone) {
	defer t.r.contain()
	t.r.core.AppendDone(done.id, done.err)
}
