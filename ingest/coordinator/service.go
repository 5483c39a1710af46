package coordinator

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/journal"
	"thermocline/ingest/partition"
	"thermocline/wal/shard"
)

// service is one coordinator from its loading to its end, within one term.
type service[C Call] struct {
	*slot[C]
	term uint64
	m    Machine[C]
	clock
	due due
	// closed tells that the shard refused all writes at the loading, since a second site takes the cluster's place.
	closed bool

	// base is the slot's number before the coordinator's first write; write n
	// follows the slot's number base+n-1.
	base          uint64
	made, written uint64
	// pending are writes that the shard has not taken yet, and stalled is when
	// it last began to refuse them.
	pending []*partition.CoordinatorWrite
	stalled time.Time
	// outstanding proposals are not answered yet; bytes is what they hold.
	outstanding, bytes int

	// reads wait for the next confirmation of leadership, inRound for the one
	// under way, which has the number round. Those in sure have theirs.
	reads, inRound, sure []C
	round                uint64
	asking               bool
	shown                int // what submit was told of them
}

// goOn is why the coordinator cannot go on, or nil.
func (v *service[C]) goOn() error {
	select {
	case <-v.stop:
		return errStopped
	default:
	}
	if !v.leads(v.term) {
		return errLost
	}
	if v.moving() {
		return errMoving
	}
	if v.closed && !v.shardClosed() {
		return errOpened
	}
	return nil
}

// awaitConfirmation makes the confirmation that loading begins with.
func (v *service[C]) awaitConfirmation() error {
	v.slot.lastRound++
	v.confirm(v.slot.lastRound)
	for {
		v.mu.Lock()
		got := v.in.confirmed
		v.in.confirmed = nil
		v.mu.Unlock()
		for _, c := range got {
			switch {
			case c.round != v.slot.lastRound:
			case c.err != nil:
				return fmt.Errorf("confirming leadership: %w", c.err)
			default:
				return v.goOn()
			}
		}
		if err := v.goOn(); err != nil {
			return err
		}
		select {
		case <-v.wake:
		case <-v.stop:
			return errStopped
		}
	}
}

// serve works until the coordinator cannot go on.
func (v *service[C]) serve() error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		if err := v.goOn(); err != nil {
			return err
		}
		more, err := v.pass()
		if err != nil {
			return err
		}
		if more {
			continue
		}
		var due <-chan time.Time
		if wait, ok := v.wait(); ok {
			timer.Reset(wait)
			due = timer.C
		}
		select {
		case <-v.wake:
		case <-due:
		case <-v.stop:
		}
	}
}

// wait is how long nothing is to be done if nothing comes.
func (v *service[C]) wait() (time.Duration, bool) {
	if len(v.pending) > 0 {
		return stallRetry, true
	}
	if v.closed {
		return closedPoll, true
	}
	at, ok := v.m.Deadline()
	if !ok || v.blocked() {
		return 0, false
	}
	return max(tickMin, time.Duration(at-v.now())*time.Millisecond), true
}

// blocked: so much is on its way that nothing may be added.
func (v *service[C]) blocked() bool {
	return len(v.pending) > 0 || v.bytes > inflightBytes || v.made-v.written > inflightWrites
}

// pass works on what has come: what makes room comes first. more tells that
// calls were left.
func (v *service[C]) pass() (more bool, err error) {
	if err := v.complete(); err != nil {
		return false, err
	}
	err = v.flush()
	still := v.blocked()
	v.stand(still)
	if err != nil || still {
		return false, err
	}
	in, left := v.take()
	v.tell(v.m.SetWall)
	v.m.SetRoom(v.room())
	v.m.Refresh(v.now())
	for _, c := range in.confirmed {
		v.confirmed(c)
	}
	for _, c := range in.calls {
		if c.ReadsOnly() {
			v.reads = append(v.reads, c)
		} else {
			v.m.Handle(v.now(), c)
		}
	}
	v.answerReads()
	v.ask()
	if at, fire := v.due.look(v.m, v.now(), len(in.calls), left); fire && !v.closed {
		v.m.Tick(at)
	}
	v.showWaiting()
	return left+len(v.sure) > 0, v.flush()
}

// room is by how much the shard's slots may still grow. Other slots' writes that
// are on their way are not counted: that is what the reserve is for, too.
func (v *service[C]) room() int64 {
	if v.r.o.Now().Before(v.fullUntil) {
		return 0
	}
	return partition.MaxCoordinatorBytes - v.replica.State().Stats().CoordinatorBytes - int64(v.bytes)
}

// showWaiting tells submit how many calls are held here.
func (v *service[C]) showWaiting() {
	if n := len(v.reads) + len(v.inRound) + len(v.sure); n != v.shown {
		v.mu.Lock()
		v.waiting, v.shown = n, n
		v.mu.Unlock()
	}
}

// take empties the inbox of all but outcomes, and tells how many calls it left.
func (v *service[C]) take() (in inbox[C], left int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	in.confirmed, v.in.confirmed = v.in.confirmed, nil
	n := min(len(v.in.calls), callsPerPass)
	in.calls = v.in.calls[:n:n]
	if v.in.calls = v.in.calls[n:]; len(v.in.calls) == 0 {
		v.in.calls = nil
	}
	return in, len(v.in.calls)
}

// ask begins a confirmation for the reads that wait, unless one is under way.
func (v *service[C]) ask() {
	if v.asking || len(v.reads) == 0 {
		return
	}
	v.inRound, v.reads, v.asking = v.reads, nil, true
	v.slot.lastRound++
	v.round = v.slot.lastRound
	v.confirm(v.round)
}

// confirmed ends a round: its reads can be answered.
func (v *service[C]) confirmed(c confirmation) {
	if !v.asking || c.round != v.round {
		return
	}
	calls := v.inRound
	v.inRound, v.asking = nil, false
	switch {
	case c.err == nil && !v.moving(): // else another shard may have newer records
		v.sure = append(v.sure, calls...)
	case errors.Is(c.err, shard.ErrBusy):
		answer(calls, kerr.CoordinatorLoadInProgress)
	default:
		answer(calls, kerr.NotCoordinator)
	}
}

// answerReads hands reads to the coordinator, for readSlice or one of them at
// least: heartbeats and commits do not wait for all that somebody wants to know.
func (v *service[C]) answerReads() {
	began, n := v.r.o.Now(), 0
	for n < len(v.sure) && (n == 0 || v.r.o.Now().Sub(began) < readSlice) {
		if c := v.sure[n]; c.Abandoned() {
			answer(v.sure[n:n+1], kerr.CoordinatorNotAvailable)
		} else {
			v.m.Handle(v.now(), c)
		}
		n++
	}
	clear(v.sure[:n])
	if v.sure = v.sure[n:]; len(v.sure) == 0 {
		v.sure = nil
	}
}

// complete takes the outcomes of proposals. After the first that failed, the
// others only count as answered.
func (v *service[C]) complete() error {
	v.mu.Lock()
	completed := v.in.completed
	v.in.completed = nil
	v.mu.Unlock()
	var failed error
	before := v.written
	for _, c := range completed {
		v.outstanding--
		v.bytes -= c.bytes
		for i, o := range c.outcomes {
			if failed == nil {
				failed = v.outcome(c.first+uint64(i), o)
			}
			if observe := v.r.observer.Load(); observe != nil && failed == nil {
				(*observe)(v.number, v.base+v.written, c.commands[i].(*partition.CoordinatorWrite).Records)
			}
		}
	}
	if v.written > before {
		v.m.Written(v.written)
	}
	return failed
}

// outcome takes one write's outcome. They come in order.
func (v *service[C]) outcome(n uint64, o shard.Outcome) error {
	switch {
	case errors.Is(o.Err, partition.ErrCoordinatorFull):
		return fmt.Errorf("%w: write %d: %w", errFull, v.base+n, o.Err)
	case o.Err != nil:
		return fmt.Errorf("%w: write %d: %w", errWrite, v.base+n, o.Err)
	case n != v.written+1 || o.Result != v.base+n:
		return fmt.Errorf("%w: expected write %d next, with number %d, found write %d with number %v", errWrite, v.written+1, v.base+n, n, o.Result)
	}
	v.written = n
	return nil
}

// flush proposes the writes that have been made.
func (v *service[C]) flush() error {
	for _, w := range v.m.Writes() {
		v.made++
		if w.Number != v.made {
			return fmt.Errorf("%w: expected the coordinator's write %d, found %d", errWrite, v.made, w.Number)
		}
		v.pending = append(v.pending, v.command(w))
	}
	for len(v.pending) > 0 {
		taken, err := v.propose()
		if err != nil || !taken {
			return err
		}
	}
	v.stalled = time.Time{}
	return nil
}

func (v *service[C]) command(w journal.Write) *partition.CoordinatorWrite {
	c := &partition.CoordinatorWrite{Slot: v.records(), After: v.base + w.Number - 1, Records: make([]partition.CoordinatorRecord, len(w.Records))}
	for i, r := range w.Records {
		c.Records[i] = partition.CoordinatorRecord(r)
	}
	return c
}

// propose offers the shard as many writes as go into one proposal.
func (v *service[C]) propose() (taken bool, err error) {
	set := v.replica.State()
	p := &shard.Proposal{Acks: shard.AcksAll, Class: shard.ClassControl}
	for _, c := range v.pending {
		size := set.Size(c)
		if len(p.Commands) > 0 && p.Bytes+size > proposalBytes {
			break
		}
		p.Commands = append(p.Commands, c)
		p.Bytes += size
	}
	c := completion{first: v.made - uint64(len(v.pending)) + 1, bytes: p.Bytes, commands: slices.Clone(p.Commands)}
	p.Done = func(outcomes []shard.Outcome) {
		c.outcomes = outcomes
		v.note(func(in *inbox[C]) { in.completed = append(in.completed, c) })
	}
	if err := v.replica.Propose(p); err != nil {
		return false, v.refused(err)
	}
	n := len(p.Commands)
	clear(v.pending[:n])
	if v.pending = v.pending[n:]; len(v.pending) == 0 {
		v.pending = nil
	}
	v.outstanding++
	v.bytes += p.Bytes
	return true, nil
}

// refused: a shard without room is asked again for a while.
func (v *service[C]) refused(reason error) error {
	now := v.r.o.Now()
	if v.stalled.IsZero() {
		v.stalled = now
	}
	if room := errors.Is(reason, shard.ErrBusy) || errors.Is(reason, shard.ErrLogFull); room && now.Sub(v.stalled) < stallMax {
		return nil
	}
	return fmt.Errorf("%w: write %d was not taken: %w", errWrite, v.base+v.made-uint64(len(v.pending))+1, reason)
}

// end unloads the coordinator: everyone who waits is answered.
func (v *service[C]) end() {
	v.m.Unload(kerr.NotCoordinator)
	answer(v.inRound, kerr.NotCoordinator)
	answer(v.reads, kerr.NotCoordinator)
	answer(v.sure, kerr.NotCoordinator)
	v.inRound, v.reads, v.sure = nil, nil, nil
}
