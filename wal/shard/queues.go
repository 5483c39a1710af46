package shard

import (
	"context"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

// Bounds of a runner's queues.
const (
	// queueCount, for each class, and queueBytes bound the proposals that wait: a few payloads
	// beyond what one pass takes, so that the log never runs dry.
	queueCount = 4096
	queueBytes = 16 << 20
	// passBytes is what one pass of the loop takes from the queue.
	passBytes = 4 << 20
	// controlCount bounds heartbeats, votes and answers; beyond it they are
	// dropped, which Raft tolerates.
	controlCount = 4096
	// msgAppsMax and msgAppBytesMax bound the MsgApps that wait; beyond them the
	// peer's connection waits.
	msgAppsMax     = 1024
	msgAppBytesMax = 32 << 20
)

// queues are what waits for a shard's goroutine. Anybody may put something in; what
// was put in before stop is taken out or given back.
type queues struct {
	wake chan struct{} // has room for one: there is something to do
	done chan struct{} // closed when the goroutine has ended

	mu             sync.Mutex
	room           sync.Cond // MsgApps were taken, or the shard has stopped
	stopped        bool
	client, system []*Proposal
	clientBytes    int
	// results answer something that the core has asked for, which bounds them.
	results     []func()
	control     []*transport.Inbound
	msgApps     []*transport.Inbound
	msgAppBytes int
}

func newQueues() *queues {
	q := &queues{wake: make(chan struct{}, 1), done: make(chan struct{})}
	q.room.L = &q.mu
	return q
}

// unlock ends every input, and wakes the goroutine if something was added.
func (q *queues) unlock(added bool) bool {
	q.mu.Unlock()
	if added {
		select {
		case q.wake <- struct{}{}:
		default:
		}
	}
	return added
}

// post adds a function to be run; false after stop.
func (q *queues) post(fn func()) bool {
	q.mu.Lock()
	if q.stopped {
		return q.unlock(false)
	}
	q.results = append(q.results, fn)
	return q.unlock(true)
}

// propose adds a proposal; false when there is no room, or after stop. Clients' leave
// room for the system's.
func (q *queues) propose(p *Proposal) bool {
	q.mu.Lock()
	full := len(q.client) >= queueCount || q.clientBytes+p.Bytes > queueBytes && len(q.client) > 0
	if p.Class == ClassSystem {
		full = len(q.system) >= queueCount
	}
	if q.stopped || full {
		return q.unlock(false)
	}
	if p.Class == ClassSystem {
		q.system = append(q.system, p)
	} else {
		q.client = append(q.client, p)
		q.clientBytes += p.Bytes
	}
	return q.unlock(true)
}

// receive adds a message. A MsgApp waits for room, anything else never does; false
// when it was not taken.
func (q *queues) receive(in *transport.Inbound) bool {
	q.mu.Lock()
	if in.Raft.GetType() != raftpb.MsgApp {
		if q.stopped || len(q.control) >= controlCount {
			return q.unlock(false)
		}
		q.control = append(q.control, in)
		return q.unlock(true)
	}
	n := inboundBytes(in)
	for !q.stopped && len(q.msgApps) > 0 && (len(q.msgApps) >= msgAppsMax || q.msgAppBytes+n > msgAppBytesMax) {
		q.room.Wait()
	}
	if q.stopped {
		return q.unlock(false)
	}
	q.msgApps = append(q.msgApps, in)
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

// take takes all results and messages; but of MsgApps only a pass's worth, and none
// unless the disk keeps up.
func (q *queues) take(keepsUp bool) (results []func(), control, msgApps []*transport.Inbound) {
	q.mu.Lock()
	defer q.mu.Unlock()
	results, control = q.results, q.control
	q.results, q.control = nil, nil
	if len(q.msgApps) == 0 || !keepsUp {
		return results, control, nil
	}
	n, bytes := 0, 0
	for n < len(q.msgApps) && bytes < passBytes {
		bytes += inboundBytes(q.msgApps[n])
		n++
	}
	msgApps = q.msgApps[:n:n]
	if q.msgApps = q.msgApps[n:]; len(q.msgApps) == 0 {
		q.msgApps = nil
	}
	q.msgAppBytes -= bytes
	q.room.Broadcast()
	return results, control, msgApps
}

// proposals takes what one pass may propose: what the system needs, then client data
// while allow, which it lowers, is above 0.
func (q *queues) proposals(allow *int) []*Proposal {
	q.mu.Lock()
	defer q.mu.Unlock()
	batch := q.system
	q.system = nil
	n, bytes := 0, 0
	for n < len(q.client) && bytes < passBytes && *allow > 0 {
		p := q.client[n]
		bytes += p.Bytes
		*allow -= p.Bytes
		n++
	}
	batch = append(batch, q.client[:n]...)
	clear(q.client[:n])
	if q.client = q.client[n:]; len(q.client) == 0 {
		q.client = nil
	}
	q.clientBytes -= bytes
	return batch
}

// refuse answers every proposal that waits.
func (q *queues) refuse(err error) {
	q.mu.Lock()
	all := append(q.system, q.client...)
	q.system, q.client, q.clientBytes = nil, nil, 0
	q.mu.Unlock()
	for _, p := range all {
		p.Refuse(err)
	}
}

// stop takes nothing any more, and returns the functions that still wait.
func (q *queues) stop() []func() {
	q.mu.Lock()
	defer q.mu.Unlock()
	results := q.results
	q.stopped, q.results = true, nil
	q.room.Broadcast()
	return results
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
