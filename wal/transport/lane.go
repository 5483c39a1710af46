package transport

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/internal/fair"
	"thermocline/wal/nonblock"
	"thermocline/wal/sleep"
)

const (
	// takeMessages and takeBytes bound what is taken off a queue for one
	// vectored write: enough to share a system call, and not so much that another
	// shard's turn is far away on a slow link.
	takeMessages = 512
	takeBytes    = 256 << 10
	// directBytes bounds a message that its sender writes itself: more would hold it up for
	// longer than a goroutine takes to wake.
	directBytes = 128 << 10
)

// peer is another replica: two lanes to it, and its counters. It lives from
// the first message in either direction until Forget or Close.
type peer struct {
	replica uint64
	count   peerCounters
	lanes   [2]*lane
	link    *link
	cancel  context.CancelFunc
}

// newPeer is called with t.mu held. Lanes start their goroutines here, and
// their connections with their first messages.
func newPeer(t *Transport, replica uint64) *peer {
	p := &peer{replica: replica}
	ctx, cancel := context.WithCancel(t.ctx)
	p.cancel = cancel
	p.lanes[laneBulk] = newLane(t, p, ctx, laneBulk, t.o.BulkMessages, t.o.BulkBytes, bulkTimeout)
	p.lanes[laneUrgent] = newLane(t, p, ctx, laneUrgent, t.o.UrgentMessages, t.o.UrgentBytes, urgentTimeout)
	p.link = newLink(t, p)
	for _, l := range p.lanes {
		t.start(l.run)
	}
	t.start(func() { p.link.run(ctx) })
	return p
}

func (p *peer) stop() { p.cancel() }

// lane is one direction of one connection: a bounded queue, and the goroutine
// (run) that owns the connection and writes what it finds in the queue. While that
// sleeps, a sender writes a small message itself, as far as the socket takes it at once.
type lane struct {
	t       *Transport
	p       *peer
	kind    laneKind
	ctx     context.Context
	timeout time.Duration
	wake    chan struct{}
	// newest is the last connection that was made. failure is why none could be made since, or nil.
	newest  atomic.Pointer[connection]
	failure atomic.Pointer[string]

	mu          sync.Mutex
	queue       fair.Queue[*Message]
	maxMessages int
	maxBytes    int
	// down: the peer did not answer and its next try is not due yet. What
	// comes meanwhile is dropped, so that Raft hears of it.
	down   bool
	closed bool
	// gathered: the queue is not empty, and the goroutine has not been told (gather.go).
	gathered bool
	// responding: responses to heartbeats are gathered.
	responding bool

	// writing guards the rest. run holds it unless it waits for work.
	writing sync.Mutex
	direct  *nonblock.Writer // nil unless conn can be written to without waiting
	// begun are messages of which their sender has left a part in writer.
	begun  []*Message
	conn   *connection
	writer frameWriter
	reason string // of the last failure, to log a change and not each try
}

func newLane(t *Transport, p *peer, ctx context.Context, kind laneKind, messages, bytes int, timeout time.Duration) *lane {
	return &lane{t: t, p: p, ctx: ctx, kind: kind, timeout: timeout, wake: make(chan struct{}, 1),
		maxMessages: messages, maxBytes: bytes}
}

// messageBytes is what a message weighs in a queue.
func messageBytes(m *Message) int {
	n := 128
	for _, e := range m.Raft.GetEntries() {
		n += 32 + len(e.GetData())
	}
	n += len(m.Raft.GetContext())
	for _, p := range m.Payloads {
		if p != nil {
			n += p.Len()
		}
	}
	return n
}

func releasePayloads(m *Message) {
	for i, p := range m.Payloads {
		if p != nil {
			m.Payloads[i] = nil
			p.Release()
		}
	}
}

// enqueue never blocks. With gather, the message waits for the next that is sent, or for sendQueued.
func (l *lane) enqueue(m *Message, gather bool) {
	n := messageBytes(m)
	flow := uint64(0) // Small messages leave as they come.
	if l.kind == laneBulk {
		flow = uint64(m.Shard)
		l.p.link.noteWork()
	}

	l.mu.Lock()
	if l.gathered && l.queue.Bytes()+n > packetBytes {
		l.sendQueued()
		l.mu.Lock()
	}

	// The backlog of other shards costs no shard its first message.
	full := l.queue.Has(flow) && (l.queue.Len() >= l.maxMessages || l.queue.Bytes()+n > l.maxBytes)
	if l.closed || l.down || full {
		l.mu.Unlock()
		l.drop(m)
		return
	}

	// Behind a backlog, the message is the goroutine's to write.
	l.gathered = l.queue.Len() == 0 || l.gathered
	l.queue.Push(flow, n, m)

	gather = gather || l.responding && m.Raft.GetType() == raftpb.MsgHeartbeatResp
	if gather {
		l.mu.Unlock()
		return
	}
	l.sendQueued()
}

// sendQueued writes the gathered messages if it can, and else wakes the goroutine. It is called
// with mu held, and releases it.
func (l *lane) sendQueued() {
	if !l.gathered {
		l.mu.Unlock()
		return
	}
	l.gathered = false

	if l.queue.Bytes() <= directBytes && !l.queue.ContainsFunc(needsIO) && l.writing.TryLock() {
		if l.direct != nil && len(l.begun) == 0 && l.conn.isOpen() {
			l.begun = l.queue.PopAll(l.begun)
			l.mu.Unlock()
			l.writeDirectly()
			return
		}
		l.writing.Unlock()
	}

	l.mu.Unlock()
	l.signal()
}

func (l *lane) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// needsIO tells whether loading one of a message's payloads may read the disk.
func needsIO(m *Message) bool {
	for _, p := range m.Payloads {
		if resident, ok := p.(interface{ Resident() bool }); p != nil && (!ok || !resident.Resident()) {
			return true
		}
	}
	return false
}

// writeDirectly writes what the socket takes of begun, leaves the rest to run, and releases writing.
func (l *lane) writeDirectly() {
	defer l.writing.Unlock()
	w := &l.writer
	w.begin(l.conn, l.timeout)
	l.begun = slices.DeleteFunc(l.begun, func(m *Message) bool {
		err := w.add(m)
		if err != nil {
			l.refuse(m, err)
		}
		return err != nil
	})

	if len(l.begun) > 0 && !w.tryFlush(l.direct) {
		l.signal()
		return
	}
	l.endBegun(nil)
}

// finishBegun writes the rest of the messages that their sender has begun.
func (l *lane) finishBegun() {
	if len(l.begun) > 0 {
		l.endBegun(l.writer.flush())
	}
}

// endBegun counts the begun messages as sent, or after an error as dropped.
func (l *lane) endBegun(err error) {
	l.p.count.bytesOut.Add(uint64(l.writer.end()))
	if err == nil {
		l.p.count.framesOut.Add(uint64(len(l.begun)))
	} else {
		for _, m := range l.begun {
			l.drop(m)
		}
		l.disconnect(err)
	}

	clear(l.begun)
	l.begun = l.begun[:0]
}

// rest waits for work, and lets senders write meanwhile; false when the lane is stopped.
func (l *lane) rest() bool {
	l.writing.Unlock()
	defer l.writing.Lock()
	select {
	case <-l.ctx.Done():
		return false
	case <-l.wake:
		return true
	}
}

// refuse drops a message that cannot be framed.
func (l *lane) refuse(m *Message, err error) {
	if !errors.Is(err, ErrPayloadTrimmed) {
		l.t.log.Error("sending a message to another broker failed", "peer", l.t.nameOf(l.p.replica), "shard", m.Shard, "type", m.Raft.GetType().String(), "reason", err)
	}
	l.drop(m)
}

func (l *lane) queued() (messages, bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.queue.Len(), l.queue.Bytes()
}

// drop gives a message up, and says so.
func (l *lane) drop(m *Message) {
	releasePayloads(m)
	l.p.count.drops.Add(1)
	if m.Shard != linkShard {
		l.t.notify.unreachable(m.Shard, m.To)
	}
}

// take moves the messages whose turn it is to batch.
func (l *lane) take(batch []*Message) []*Message {
	l.mu.Lock()
	defer l.mu.Unlock()
	most := takeBytes
	if l.kind == laneUrgent {
		most = packetBytes
	}

	for taken := 0; l.queue.Len() > 0 && len(batch) < takeMessages && taken < most; {
		m, n := l.queue.Pop()
		batch = append(batch, m)
		taken += n
	}
	l.gathered = false
	return batch
}

// flush drops all that waits.
func (l *lane) flush() {
	l.mu.Lock()
	queue := l.queue.PopAll(nil)
	l.gathered = false
	l.mu.Unlock()
	for _, m := range queue {
		l.drop(m)
	}
}

func (l *lane) setDown(down bool) {
	l.mu.Lock()
	l.down = down
	l.mu.Unlock()
}

// backoff spaces the attempts to dial, and to accept.
var backoff = sleep.Backoff{Min: backoffMin, Max: backoffMax}

// run owns the lane's connection until the peer is stopped.
func (l *lane) run() {
	l.writing.Lock() // for good: nobody writes after the end
	defer l.end()
	var batch []*Message
	failures := 0
	for {
		l.finishBegun()
		if n, _ := l.queued(); n == 0 {
			if !l.rest() {
				return
			}
			continue
		}
		if !l.connected() {
			began := time.Now()
			if err := l.connect(); err != nil {
				// An attempt that has timed out was its own pause.
				if !l.backOff(err, backoff.Pause(failures)-time.Since(began)) {
					return
				}
				failures++
				continue
			}
			failures = 0
		}
		if l.ctx.Err() != nil {
			return
		}
		batch = l.take(batch[:0])
		if err := l.write(batch); err != nil {
			l.disconnect(err)
		}
		clear(batch)
	}
}

func (l *lane) end() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.flush()
	if l.conn != nil {
		l.conn.end()
	}
	l.finishBegun()
}

func (l *lane) connected() bool {
	if l.conn != nil && !l.conn.isOpen() {
		l.disconnect(errors.New("it was closed, or has timed out"))
	}
	return l.conn != nil
}

// isDown tells whether the last connection has ended or none could be made.
func (l *lane) isDown() bool {
	conn := l.newest.Load()
	return l.failure.Load() != nil || conn != nil && !conn.isOpen()
}

func (l *lane) connect() error {
	socket, err := l.t.o.dial(l.ctx, l.p.replica, l.kind)
	if err != nil {
		l.p.count.failures.Add(1)
		l.failure.Store(new(err.Error()))
		return err
	}

	conn := &connection{Conn: socket, madeAt: time.Now()}
	l.conn, l.direct = conn, nonblock.NewWriter(socket)
	l.t.start(func() { conn.awaitEnd(l.ctx) })

	lost := l.newest.Swap(conn)
	if lost != nil && l.kind == laneUrgent {
		l.p.lanes[laneBulk].abortIfOlder(*lost.endedAt.Load())
	}

	l.failure.Store(nil)
	l.p.count.connects.Add(1)
	l.reason = ""
	if !l.p.link.stalled.Load() {
		l.t.log.Info("connected", "peer", l.t.nameOf(l.p.replica), "lane", l.kind.String(), "address", socket.RemoteAddr().String())
	}
	return nil
}

// abortIfOlder ends a connection that was there when the urgent one broke. After an outage it would wait
// for TCP's next retransmission, which may be as far away as the outage was long. Or the peer has left its address.
func (l *lane) abortIfOlder(broken time.Time) {
	if conn := l.newest.Load(); conn != nil && conn.madeAt.Before(broken) {
		conn.abort()
	}
}

// disconnect closes a broken connection; its watcher ends by that.
func (l *lane) disconnect(err error) {
	if l.conn == nil {
		return
	}
	l.conn.abort()
	l.conn, l.direct = nil, nil
	if l.ctx.Err() == nil && !l.p.link.stalled.Load() {
		l.t.log.Warn("connection lost", "peer", l.t.nameOf(l.p.replica), "lane", l.kind.String(), "reason", err)
	}
}

// backOff drops what waits, and what comes, until the next try is due. It
// returns false when the lane was stopped meanwhile.
func (l *lane) backOff(err error, d time.Duration) bool {
	if l.ctx.Err() != nil {
		return false
	}
	if reason := err.Error(); reason != l.reason {
		l.reason = reason
		l.t.log.Warn("connecting to another broker failed", "peer", l.t.nameOf(l.p.replica), "lane", l.kind.String(), "reason", reason)
	}
	l.setDown(true)
	l.flush()
	if !sleep.For(l.ctx, d) {
		return false
	}
	l.setDown(false)
	return true
}

// write sends a batch. On an error the connection is of no more use, and what
// may not have arrived is reported as lost.
func (l *lane) write(batch []*Message) error {
	w := &l.writer
	w.begin(l.conn, l.timeout)
	var err error
	sent := 0
	for _, m := range batch {
		if err = w.add(m); err != nil && !w.broken {
			// The message's own fault: the stream is where it was.
			l.refuse(m, err)
			err = nil
			continue
		}
		if err != nil {
			break
		}
		sent++
	}
	if err == nil {
		err = w.flush()
	}
	l.p.count.bytesOut.Add(uint64(w.end()))
	if err != nil {
		for _, m := range batch {
			l.drop(m)
		}
		return err
	}
	l.p.count.framesOut.Add(uint64(sent))
	return nil
}
