package shard

import (
	"context"
	"slices"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/internal/fair"
	"thermocline/wal/transport"
)

// Bounds of a runner's queues.
const (
	// queueCount, for each class, and queueBytes bound the proposals that wait: a few payloads
	// beyond what one pass takes, so that the log never runs dry.
	queueCount = 4096
	queueBytes = 16 << 20
	// firstBytes more are for sources that have nothing in the queue.
	firstBytes = 8 << 20
	// smallBytes is the most that a small proposal has. Those of such sources get firstBytes once more.
	smallBytes = 64 << 10
	// A connection may have as much in the queue as is its share of shareTicks (1 s), and shareLeast in any case.
	// More would wait until its requests have timed out, and be written twice. It waits in its socket instead.
	shareTicks = 20
	shareLeast = 256 << 10
	// passBytes is what one pass of the loop takes from the queue.
	passBytes = 4 << 20
	// controlCount bounds heartbeats, votes and answers; beyond it they are
	// dropped, which Raft tolerates.
	controlCount = 4096
	// msgAppsMax and msgAppBytesMax bound the MsgApps that wait; beyond them the
	// peer's connection waits.
	msgAppsMax     = 1024
	msgAppBytesMax = 32 << 20
	// inlineBytes is the most data that may wait for a pass on another goroutine than the shard's.
	inlineBytes = 256 << 10
)

// queues are what waits for a shard's goroutine. Anybody may put something in; what
// was put in before stop is taken out or given back.
//
// They also say whose turn it is to drive the core. Who adds something must see to it that it is
// taken: by a turn of its own (borrow), or by waking the goroutine (signal).
type queues struct {
	wake chan struct{} // has room for one: there is something to do
	done chan struct{} // closed when the goroutine has ended

	mu      sync.Mutex
	room    sync.Cond // MsgApps were taken, or the shard has stopped
	stopped bool
	// driven: it is somebody's turn. added: something has come since the last take.
	// wanted: the goroutine waits for its turn.
	driven, added, wanted bool
	client                fair.Queue[*Proposal]
	system                []*Proposal
	// takenLately is about the bytes that were taken from clients in the last shareTicks.
	takenLately int
	// results answer something that the core has asked for, which bounds them.
	results     []func()
	inputs      inputs
	msgAppBytes int
	// installs: one of the appends is a snapshot's, whose completion may take long.
	installs bool
}

// inputs are what a pass takes besides results and proposals.
type inputs struct {
	appends          []appendDone
	control, msgApps []*transport.Inbound
}

// appendDone is the log's response to an append.
type appendDone struct {
	id  uint64
	err error
}

// reset empties the lists, and keeps their memory.
func (in *inputs) reset() {
	clear(in.appends)
	clear(in.control)
	clear(in.msgApps)
	in.appends, in.control, in.msgApps = in.appends[:0], in.control[:0], in.msgApps[:0]
}

func newQueues() *queues {
	q := &queues{wake: make(chan struct{}, 1), done: make(chan struct{})}
	q.room.L = &q.mu
	return q
}

// unlock ends every input.
func (q *queues) unlock(added bool) bool {
	q.added = q.added || added
	q.mu.Unlock()
	return added
}

// signal wakes the goroutine, unless whoever drives will look again.
func (q *queues) signal() {
	q.mu.Lock()
	wake := (q.added || q.wanted) && !q.driven
	q.mu.Unlock()
	if wake {
		select {
		case q.wake <- struct{}{}:
		default:
		}
	}
}

// acquire waits for the goroutine's turn.
func (q *queues) acquire() {
	for {
		q.mu.Lock()
		taken := q.driven
		q.driven, q.wanted = true, taken
		q.mu.Unlock()
		if !taken {
			return
		}
		<-q.wake
	}
}

// light tells whether all that waits is quick work without I/O.
func (q *queues) light() bool {
	return !q.stopped && !q.installs && len(q.results) == 0 && q.client.Bytes()+q.msgAppBytes <= inlineBytes && len(q.system) == 0
}

// borrow takes a turn for another goroutine than the shard's, if nobody drives and the work is light.
func (q *queues) borrow() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.driven || q.wanted || !q.light() {
		return false
	}
	q.driven = true
	return true
}

// giveBack ends a borrowed turn, which may have left work.
func (q *queues) giveBack(workLeft bool) {
	q.mu.Lock()
	q.driven = false
	q.unlock(workLeft)
}

// release ends the goroutine's turn, unless something has come since the last take.
func (q *queues) release() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.driven = q.added
	return !q.driven
}

// post adds a function to be run by the goroutine; false after stop.
func (q *queues) post(fn func()) bool {
	q.mu.Lock()
	if q.stopped {
		return q.unlock(false)
	}
	q.results = append(q.results, fn)
	q.unlock(true)
	q.signal()
	return true
}

// appended adds the log's response to an append; false after stop.
func (q *queues) appended(done appendDone, snapshot bool) bool {
	q.mu.Lock()
	if q.stopped {
		return q.unlock(false)
	}
	q.inputs.appends, q.installs = append(q.inputs.appends, done), q.installs || snapshot
	return q.unlock(true)
}

// propose adds a proposal; false when there is no room, or after stop. Clients' leave
// room for the system's.
func (q *queues) propose(p *Proposal) bool {
	q.mu.Lock()
	full := q.client.Len() >= queueCount || !q.hasRoom(p)
	if p.Class == ClassSystem {
		full = len(q.system) >= queueCount
	}
	if q.stopped || full {
		return q.unlock(false)
	}
	if p.Class == ClassSystem {
		q.system = append(q.system, p)
	} else {
		q.client.Push(p.Source, p.Bytes, p)
	}
	return q.unlock(true)
}

// hasRoom tells whether a client's proposal may wait. It may exceed the bounds: if it had to fit, smaller ones would always take its place.
func (q *queues) hasRoom(p *Proposal) bool {
	waiting := q.client.Bytes()
	switch {
	case q.client.Has(p.Source):
		share := max(shareLeast, q.takenLately/q.client.Flows())
		return waiting < queueBytes && (p.Source == 0 || q.client.FlowBytes(p.Source) < share)
	case p.Bytes <= smallBytes:
		return waiting < queueBytes+2*firstBytes
	}
	return waiting < queueBytes+firstBytes
}

// tick lets the bytes that were taken earlier count less.
func (q *queues) tick() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.takenLately -= q.takenLately / shareTicks
}

// receive adds a message. A MsgApp waits for room, anything else never does; false
// when it was not taken.
func (q *queues) receive(in *transport.Inbound) bool {
	q.mu.Lock()
	if in.Raft.GetType() != raftpb.MsgApp {
		if q.stopped || len(q.inputs.control) >= controlCount {
			return q.unlock(false)
		}
		q.inputs.control = append(q.inputs.control, in)
		return q.unlock(true)
	}
	n := inboundBytes(in)
	for !q.stopped && len(q.inputs.msgApps) > 0 && (len(q.inputs.msgApps) >= msgAppsMax || q.msgAppBytes+n > msgAppBytesMax) {
		q.room.Wait()
	}
	if q.stopped {
		return q.unlock(false)
	}
	q.inputs.msgApps = append(q.inputs.msgApps, in)
	q.msgAppBytes += n
	return q.unlock(true)
}

func inboundBytes(in *transport.Inbound) int {
	n := 0
	for _, p := range in.Payloads {
		n += len(p)
	}
	return n
}

// take moves all that waits into in, which is empty, and returns the results; but of MsgApps only a
// pass's worth, and none unless the disk keeps up. In a borrowed turn it takes light work or nothing.
func (q *queues) take(in *inputs, keepsUp, borrowed bool) (results []func(), ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if borrowed && !q.light() {
		q.added = true
		return nil, false
	}
	own := &q.inputs
	results, q.results, q.added, q.installs = q.results, nil, false, false
	in.appends, own.appends, in.control, own.control = own.appends, in.appends, own.control, in.control
	if len(own.msgApps) == 0 || !keepsUp {
		return results, true
	}
	n, bytes := 0, 0
	for n < len(own.msgApps) && bytes < passBytes {
		bytes += inboundBytes(own.msgApps[n])
		n++
	}
	in.msgApps = append(in.msgApps, own.msgApps[:n]...)
	own.msgApps = slices.Delete(own.msgApps, 0, n)
	q.msgAppBytes -= bytes
	q.room.Broadcast()
	return results, true
}

// proposals takes what one pass may propose: what the system needs, then client data while a.allow is
// above 0. That ends with the proposal that fills room, but for clients of whom all that waits fits a.spare. It lowers both.
func (q *queues) proposals(batch []*Proposal, a *admission, room int) []*Proposal {
	q.mu.Lock()
	defer q.mu.Unlock()
	batch = append(batch, q.system...)
	q.system = nil
	for a.allow > 0 && q.client.Len() > 0 && (room > 0 || q.client.NextFlowBytes() <= a.spare) {
		p, bytes := q.client.Pop()
		batch = append(batch, p)
		if room <= 0 {
			a.spare -= bytes
		}
		room -= bytes
		a.allow -= bytes
		q.takenLately += bytes
	}
	return batch
}

// refuse answers every proposal that waits.
func (q *queues) refuse(err error) {
	q.mu.Lock()
	all := q.client.PopAll(q.system)
	q.system = nil
	q.mu.Unlock()
	for _, p := range all {
		p.Refuse(err)
	}
}

// stop takes nothing any more, and returns the log's responses and the functions that still wait.
func (q *queues) stop() ([]appendDone, []func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	results := q.results
	q.stopped, q.results = true, nil
	q.room.Broadcast()
	return q.inputs.appends, results
}

// ask runs fn on the shard's goroutine and returns its answer, or ErrStopped.
func ask[T any](ctx context.Context, q *queues, fn func() T) (answer T, err error) {
	got := make(chan T, 1)
	if !q.post(func() { got <- fn() }) {
		return answer, ErrStopped
	}
	select {
	case answer = <-got:
		return answer, nil
	case <-q.done:
		return answer, ErrStopped
	case <-ctx.Done():
		return answer, ctx.Err()
	}
}
