package transport

import (
	"cmp"
	"context"
	"io"
	"math"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/sleep"
)

// LinkState says what reaches a peer.
type LinkState uint8

const (
	// LinkUp is a link of which nothing bad is known. It may be full.
	LinkUp LinkState = iota
	// LinkDown has no connection for heartbeats.
	LinkDown
	// LinkStalled passes small messages and no large ones, not even on a new connection.
	LinkStalled
)

const (
	// linkShard marks the transport's own messages. No shard has this number, so older releases drop them.
	linkShard = math.MaxUint32
	// A request on the urgent lane asks how many bytes have arrived on the bulk lane. Its Term numbers it.
	// The response has the bytes in Index, and Reject if the peer's own handler is what holds more up.
	msgProgress     = raftpb.MsgReadIndex
	msgProgressResp = raftpb.MsgReadIndexResp

	// defaultCheckPause is the time between a response and the next request.
	defaultCheckPause = 250 * time.Millisecond
	// responseWait is how long a response is waited for. After silencesMax such waits, nothing is known of the link.
	responseWait = time.Second
	silencesMax  = 5

	// probeBytes takes several packets of any MTU.
	probeBytes = 64 << 10
)

// probePadding is only read.
var probePadding = make([]byte, probeBytes)

// link watches the bulk connection to one peer, for all shards, while bytes are on their way.
type link struct {
	t *Transport
	p *peer

	// sent tells that the bulk lane has had work since the last check. wake goes with its change to true.
	sent      atomic.Bool
	wake      chan struct{}
	responses chan *raftpb.Message
	stalled   atomic.Bool
	// requests is the number of the last request, and pause what the last judge has learned. They belong to run.
	requests uint64
	pause    longestPause
}

func newLink(t *Transport, p *peer) *link {
	return &link{t: t, p: p, wake: make(chan struct{}, 1), responses: make(chan *raftpb.Message, silencesMax)}
}

// Link tells what reaches a replica's broker. It never blocks.
func (t *Transport) Link(replica uint64) LinkState {
	p := t.peer(replica, false)
	switch {
	case p == nil:
		return LinkUp
	case p.lanes[laneUrgent].isDown():
		return LinkDown
	case p.link.stalled.Load():
		return LinkStalled
	}
	return LinkUp
}

// noteWork has the link checked soon.
func (k *link) noteWork() {
	if k.sent.Load() || k.sent.Swap(true) {
		return
	}
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// run sleeps while all that was sent has arrived.
func (k *link) run(ctx context.Context) {
	for {
		rested := time.Now()
		select {
		case <-ctx.Done():
			return
		case <-k.wake:
			k.pause.pass(int(time.Since(rested) / defaultCheckPause))
			k.watch(ctx)
		}
	}
}

// watch returns when all has arrived, or the peer does not respond. An older release never does.
func (k *link) watch(ctx context.Context) {
	defer k.stalled.Store(false)
	judge := linkJudge{pause: k.pause}
	defer func() { k.pause = judge.pause }()
	pause := cmp.Or(k.t.o.checkPause, defaultCheckPause)

	for silences := 0; silences < silencesMax && sleep.For(ctx, pause); {
		k.sent.Store(false)
		report, responded := k.check(ctx)
		if !responded {
			silences++
			continue
		}
		silences = 0

		action := judge.observe(report)
		k.publish(judge.stalled, report.conn != nil)
		if action == actionRest {
			return
		}
		k.act(action, report.conn)
	}
}

// check asks the peer how much has arrived.
func (k *link) check(ctx context.Context) (report linkReport, responded bool) {
	if conn := k.p.lanes[laneBulk].newest.Load(); conn != nil && conn.isOpen() {
		report.conn, report.offered = conn, conn.offered.Load()
	}

	k.requests++
	k.send(laneUrgent, &raftpb.Message{Type: msgProgress.Enum(), Term: new(k.requests)})

	deadline := time.NewTimer(responseWait)
	defer deadline.Stop()
	for {
		select {
		case m := <-k.responses:
			if m.GetTerm() == k.requests {
				report.arrived, report.held = m.GetIndex(), m.GetReject()
				return report, true
			}
		case <-deadline.C:
			return report, false
		case <-ctx.Done():
			return report, false
		}
	}
}

func (k *link) act(action linkAction, conn *connection) {
	if action == actionRedial && conn != nil {
		if !k.stalled.Load() {
			k.t.log.Warn("a connection to another broker has stopped delivering: it is made anew", "peer", k.t.nameOf(k.p.replica))
		}
		conn.abort()
	}
	if action == actionRedial || action == actionProbe {
		k.send(laneBulk, &raftpb.Message{Type: raftpb.MsgApp.Enum(), Context: probePadding})
	}
}

// publish logs a change first, so that whoever sees the new state finds its reason in the log.
func (k *link) publish(stalled, connected bool) {
	if k.stalled.Load() == stalled {
		return
	}

	switch {
	case stalled && !connected:
		k.t.log.Warn("small messages reach another broker, but no new connection does. Check firewalls, and under TLS the MTU", "peer", k.t.nameOf(k.p.replica))
	case stalled:
		k.t.log.Warn("small messages reach another broker, but large ones do not. Check the MTU of the link", "peer", k.t.nameOf(k.p.replica))
	default:
		k.t.log.Info("large messages reach another broker again", "peer", k.t.nameOf(k.p.replica))
	}
	k.stalled.Store(stalled)
}

func (k *link) send(kind laneKind, m *raftpb.Message) {
	from, to := k.t.o.Replica, k.p.replica
	m.From, m.To = &from, &to
	k.p.lanes[kind].enqueue(&Message{Shard: linkShard, From: from, To: to, Raft: m}, false)
}

// receive takes one of the transport's own messages. A probe needs nothing but to have been read.
func (k *link) receive(m *raftpb.Message) {
	switch m.GetType() {
	case msgProgress:
		response := &raftpb.Message{Type: msgProgressResp.Enum(), Term: m.Term}
		k.t.mu.Lock()
		c := k.t.current[inboundKey{k.p.replica, laneBulk}]
		k.t.mu.Unlock()
		if c != nil {
			response.Index, response.Reject = new(c.arrived.Load()), new(!c.reading.Load())
		}
		k.send(laneUrgent, response)
	case msgProgressResp:
		select {
		case k.responses <- m:
		default:
		}
	}
}

// arrivals tell how a connection's reader gets on.
type arrivals struct {
	arrived atomic.Uint64
	// reading is set while it waits for the network, and for nothing else.
	reading atomic.Bool
}

// countingReader keeps arrivals up to date.
type countingReader struct {
	from io.Reader
	*arrivals
}

func (r countingReader) Read(p []byte) (int, error) {
	r.reading.Store(true)
	n, err := r.from.Read(p)
	r.reading.Store(false)
	r.arrived.Add(uint64(n))
	return n, err
}
