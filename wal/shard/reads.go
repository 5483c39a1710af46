package shard

import (
	"encoding/binary"
)

// readWaitersMax bounds the reads that wait for a confirmation of leadership.
const readWaitersMax = 1 << 14

// reads are requests to confirm leadership. Each must be confirmed by a quorum
// after it arrived, never by a lease; then it waits until everything acknowledged
// before is applied.
//
// Invariants: one round is under way at a time, named by seq, and what arrives
// meanwhile shares the next one; every function is called exactly once.
type reads struct {
	seq       uint64
	waiting   []func(error)
	round     []func(error)
	underWay  bool
	answered  []readAt
	unapplied int // reads in answered
}

// readAt are confirmed reads that wait until their index is applied.
type readAt struct {
	index uint64
	fns   []func(error)
}

// add takes a read, unless too many wait.
func (r *reads) add(done func(error)) bool {
	if len(r.waiting)+r.unapplied >= readWaitersMax {
		return false
	}
	r.waiting = append(r.waiting, done)
	return true
}

// next begins a round if none is under way and somebody waits: the name that a
// quorum is to confirm.
func (r *reads) next() (name []byte, ok bool) {
	if r.underWay || len(r.waiting) == 0 {
		return nil, false
	}
	r.seq++
	r.round, r.waiting, r.underWay = r.waiting, nil, true
	return binary.LittleEndian.AppendUint64(nil, r.seq), true
}

// ask begins a round at Raft, if one is due.
func (r *reads) ask(rn *node, stats *Stats) {
	if name, ok := r.next(); ok {
		stats.ReadRounds.Add(1)
		rn.library().ReadIndex(name)
	}
}

// confirmed ends the round of that name; its reads wait for index.
func (r *reads) confirmed(name []byte, index uint64) {
	if !r.underWay || len(name) != 8 || binary.LittleEndian.Uint64(name) != r.seq {
		return
	}
	r.answered = append(r.answered, readAt{index, r.round})
	r.unapplied += len(r.round)
	r.round, r.underWay = nil, false
}

// answer answers the confirmed reads up to index.
func (r *reads) answer(index uint64) {
	for len(r.answered) > 0 && r.answered[0].index <= index {
		at := r.answered[0]
		r.answered, r.unapplied = r.answered[1:], r.unapplied-len(at.fns)
		for _, fn := range at.fns {
			fn(nil)
		}
	}
}

// fail answers every read with err: leadership is gone.
func (r *reads) fail(err error) {
	all := append(r.round, r.waiting...)
	for _, at := range r.answered {
		all = append(all, at.fns...)
	}
	*r = reads{seq: r.seq}
	for _, fn := range all {
		fn(err)
	}
}

// ReadIndex calls done(nil) once this replica is known to have led after the
// call, with everything acknowledged before the call applied; or an error.
func (c *Core) ReadIndex(done func(error)) {
	switch {
	case !c.at.ready():
		done(c.at.refusal())
	case !c.reads.add(done):
		done(ErrBusy)
	default:
		c.reads.ask(c.rn, c.o.Stats)
		c.advance()
	}
}
