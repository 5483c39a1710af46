package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/doorway"
	"thermocline/wal/tlsconn"
)

// ErrClosed: the transport is closed, or closing.
var ErrClosed = errors.New("transport: closed")

// Defaults of the options, and bounds that are not options.
const (
	// defaultBulkBytes bounds what waits for one slow peer: several round
	// trips' worth of full payloads, while what is in flight per shard is
	// bounded by the shard.
	defaultBulkBytes    = 64 << 20
	defaultBulkMessages = 4096
	// Urgent messages are tens of bytes; a queue of them means a dead peer.
	defaultUrgentBytes    = 4 << 20
	defaultUrgentMessages = 4096
	defaultSnapshots      = 2
	// snapshotQueue bounds streams that wait for their turn: one per shard
	// and peer would be too many to be of use.
	snapshotQueue = 64
	// maxPeers bounds the peers that are remembered.
	maxPeers = 1024
	// maxInbound bounds the connections of peers that have proved themselves.
	maxInbound = 4096

	dialTimeout      = 2 * time.Second
	handshakeTimeout = 5 * time.Second
	// progressBytes count as progress, so a large payload may take any time on a slow link.
	progressBytes = 1 << 20
	// A lane that makes no progress for so long is closed. Back-pressure may
	// hold bulk for a while; urgent is never held.
	bulkTimeout   = 30 * time.Second
	urgentTimeout = 5 * time.Second
	// outageTimeout is for how long the kernel retransmits heartbeats. Its pauses double, so after a longer
	// outage a new connection is there sooner.
	outageTimeout = 2 * time.Second
	// unsentMax bounds the entries that wait in the kernel, where shards take no turns. Those on their way do not count.
	unsentMax  = 256 << 10
	backoffMin = 20 * time.Millisecond
	// backoffMax is short: a peer that is back should be heard well within a
	// failover's time, and a refused dial costs nearly nothing.
	backoffMax = time.Second
)

// Options configure a Transport. Zero numbers mean defaults.
type Options struct {
	// ClusterID must be the same on both sides; at most 64 bytes.
	ClusterID string
	// Replica is the local replica id.
	Replica uint64
	// Listener takes the peers' connections; Transport closes it.
	Listener net.Listener
	Members  Members
	// Secrets prove the brokers of a cluster to each other. A peer that knows any
	// of them is welcome; the first is tried first on others.
	Secrets [][]byte
	TLS     TLS
	Handler Handler
	// Answer answers what a peer asks over a Line, on that line's goroutine; nil:
	// nobody may ask.
	Answer func(from uint64, question []byte) []byte
	// Talk takes what a peer asks over a Talk, without blocking, and answers exactly
	// once, from any goroutine; nil: nobody may ask.
	Talk func(from uint64, question []byte, answer func([]byte))
	// Tunnel serves what a peer has opened with DialTunnel, on that connection's
	// goroutine. It must return once the connection fails; nil: nobody may open one.
	Tunnel  func(net.Conn)
	Buffers Buffers
	Logger  *slog.Logger
	// Disconnected, if not nil, is told when a peer's Talk has ended. It must not block.
	Disconnected func()
	// Dial opens connections to peers; nil: TCP. Tests put faults here.
	Dial func(ctx context.Context, addr string) (net.Conn, error)

	// Each lane to each peer has a queue bounded by messages and bytes. What
	// does not fit is dropped; one message of any size fits an empty queue, and one of each shard the bulk lane's.
	BulkMessages, BulkBytes     int
	UrgentMessages, UrgentBytes int
	// Snapshots bounds snapshot streams under way, in each direction.
	Snapshots int
	// SnapshotBytesPerSecond paces all outgoing streams together; 0: no pacing.
	SnapshotBytesPerSecond int64
	// SocketBuffer sets the kernel's buffers of bulk connections. 0 leaves
	// them to the kernel, which grows them by need up to tcp_rmem and
	// tcp_wmem; a fixed size switches that off, and is cut to rmem_max, which
	// is far smaller on most machines.
	SocketBuffer int

	// checkPause is the time between two checks of a link; 0 is defaultCheckPause.
	checkPause time.Duration
}

// TLS, where it is set, is spoken below everything else, and decides who is a broker: Server
// on connections that come, Client on those that are dialled.
type TLS struct{ Server, Client *tls.Config }

func (o *Options) check() error {
	switch {
	case o.Listener == nil || o.Members == nil || o.Handler == nil || o.Buffers == nil:
		return errors.New("transport options: listener, members, handler and buffers must be set")
	case len(o.Secrets) == 0 || slices.ContainsFunc(o.Secrets, func(s []byte) bool { return len(s) == 0 }):
		return errors.New("transport options: a secret must be set, and none may be empty")
	case o.Replica == 0:
		return errors.New("transport options: replica id must not be 0")
	case len(o.ClusterID) > clusterIDMax:
		return fmt.Errorf("transport options: cluster id: expected at most %d bytes, found %d", clusterIDMax, len(o.ClusterID))
	}
	for _, d := range []struct {
		v   *int
		def int
	}{
		{&o.BulkMessages, defaultBulkMessages}, {&o.BulkBytes, defaultBulkBytes},
		{&o.UrgentMessages, defaultUrgentMessages}, {&o.UrgentBytes, defaultUrgentBytes},
		{&o.Snapshots, defaultSnapshots},
	} {
		if *d.v <= 0 {
			*d.v = d.def
		}
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.dialTCP()
	return nil
}

// dialTCP is how peers are dialled unless Dial says otherwise.
func (o *Options) dialTCP() {
	if o.Dial == nil {
		o.Dial = DialTCP
	}
}

// Transport connects one data directory's replica to its peers. All methods
// are safe for concurrent use.
type Transport struct {
	o     Options
	log   *slog.Logger
	count counters

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	wg     sync.WaitGroup

	notify    notifier
	snapshots chan *Message
	// inSlots bounds streams that are being received.
	inSlots chan struct{}
	pace    pacer

	door     doorway.Doorway
	refusals refusals

	mu     sync.Mutex
	closed bool
	peers  map[uint64]*peer
	// inbound are all connections that peers, or strangers, have dialled.
	inbound map[*inbound]struct{}
	// current is the newest connection of each (peer, lane).
	current map[inboundKey]*inbound
}

// New starts listening.
func New(o Options) (*Transport, error) {
	if err := o.check(); err != nil {
		return nil, err
	}
	t := &Transport{
		o: o, log: o.Logger.With("component", "transport", "replica", o.Replica),
		peers: map[uint64]*peer{}, inbound: map[*inbound]struct{}{}, current: map[inboundKey]*inbound{},
		snapshots: make(chan *Message, snapshotQueue), inSlots: make(chan struct{}, o.Snapshots),
	}
	t.pace.perSecond = o.SnapshotBytesPerSecond
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.notify.init()
	t.start(t.accept)
	t.start(t.runNotifier)
	for range o.Snapshots {
		t.start(t.sendSnapshots)
	}
	return t, nil
}

// start runs f on a goroutine that Close waits for.
func (t *Transport) start(f func()) {
	t.wg.Add(1)
	go func() {
		defer t.wg.Done()
		f()
	}()
}

// Addr is the address that peers dial.
func (t *Transport) Addr() net.Addr { return t.o.Listener.Addr() }

// Send queues m for its peer and never blocks. m and its payloads belong to
// the transport from here on. What cannot be queued or delivered is dropped:
// payloads are released and Handler.Unreachable is called, or
// Handler.SnapshotSent for a message with a snapshot.
func (t *Transport) Send(m *Message) { t.send(m, false) }

// send lets the message wait for Flush if gather is set.
func (t *Transport) send(m *Message, gather bool) {
	if m.Snapshot != nil {
		t.queueSnapshot(m)
		return
	}
	p := t.peer(m.To, true)
	if p == nil {
		t.dropUnqueued(m)
		return
	}
	kind := laneUrgent
	if m.Raft.GetType() == raftpb.MsgApp || len(m.Raft.GetEntries()) > 0 {
		kind = laneBulk
	}
	p.lanes[kind].enqueue(m, gather)
}

// dropUnqueued drops a message that has no peer: the transport is closed, or the
// message is to ourselves or to nobody that the metadata knows.
func (t *Transport) dropUnqueued(m *Message) {
	releasePayloads(m)
	t.notify.unreachable(m.Shard, m.To)
}

// ForgetGone ends the connections to and from every replica that Members does
// not know any more, and drops what waits for it. Call it when that may have changed.
func (t *Transport) ForgetGone() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, p := range t.peers {
		if _, known := t.o.Members(id); known {
			continue
		}
		delete(t.peers, id)
		p.stop()
		t.log.Info("removed a peer whose replica is permanently gone", "peer", replicaName(id))
	}
	for c := range t.inbound {
		if _, known := t.o.Members(c.from); !known && c.from != 0 {
			c.conn.Close()
		}
	}
}

// HungUp tells whether the connection to a replica's broker has ended within a time, and no new one was made.
// That is the first sign of a broker that was killed, before any heartbeat is missed.
func (t *Transport) HungUp(replica uint64, within time.Duration) bool {
	p := t.peer(replica, false)
	if p == nil {
		return false
	}
	conn := p.lanes[laneUrgent].newest.Load()
	if conn == nil {
		return false
	}
	ended := conn.endedAt.Load()
	return ended != nil && time.Since(*ended) < within
}

// peer returns the peer of that id, and with make begins one; nil after Close,
// for ourselves, for whom the metadata does not know, and beyond maxPeers.
func (t *Transport) peer(replica uint64, make bool) *peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed || replica == 0 || replica == t.o.Replica {
		return nil
	}
	p := t.peers[replica]
	if p == nil && make && len(t.peers) < maxPeers {
		if _, known := t.o.Members(replica); !known {
			return nil
		}
		p = newPeer(t, replica)
		t.peers[replica] = p
	}
	return p
}

// Close ends all connections and waits for all goroutines. What is queued is
// dropped without a call to the handler. A handler's method that blocks must
// be released before.
func (t *Transport) Close() error {
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		return nil
	}
	t.closed = true
	peers := t.peers
	t.peers = nil
	conns := t.inbound
	t.inbound = nil
	t.mu.Unlock()

	t.cancel()
	err := t.o.Listener.Close()
	for _, p := range peers {
		p.stop()
	}
	for c := range conns {
		c.conn.Close()
	}
	t.wg.Wait()
	t.drainSnapshots()
	if err != nil {
		return fmt.Errorf("transport: close listener: %w", err)
	}
	return nil
}

// DialTunnel opens a stream of bytes to Options.Tunnel of a replica's broker; both sides
// have proved themselves. It uses the same options as NewLine. The caller closes it.
func DialTunnel(ctx context.Context, o Options, to uint64) (net.Conn, error) {
	o.dialTCP()
	return o.dial(ctx, to, laneTunnel)
}

// dial opens a connection of one lane to a replica, handshake included.
func (o *Options) dial(ctx context.Context, replica uint64, lane laneKind) (net.Conn, error) {
	m, ok := o.Members(replica)
	if !ok || m.Addr == "" {
		return nil, fmt.Errorf("address of replica %d is unknown", replica)
	}
	h := hello{version: protocolVersion, lane: lane, from: o.Replica, to: replica, cluster: o.ClusterID}
	var conn net.Conn
	var err error
	for _, s := range o.Secrets { // more than one only while the secret is being changed
		if conn, err = o.dialAs(ctx, m.Addr, h, s); !errors.Is(err, errSecret) {
			break
		}
	}
	if m.Unproven && errors.Is(err, ErrVersion) {
		h.version = unprovenVersion
		conn, err = o.dialAs(ctx, m.Addr, h, nil)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", m.Addr, err)
	}
	return conn, nil
}

func (o *Options) dialAs(ctx context.Context, addr string, h hello, secret []byte) (net.Conn, error) {
	dctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := o.Dial(dctx, addr)
	if err != nil {
		return nil, err
	}
	if o.TLS.Client != nil {
		conn = tlsconn.Client(conn, o.TLS.Client)
	}
	// The handshake must end when the transport does.
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	tuneSocket(conn, h.lane, o.SocketBuffer)
	if err = conn.SetDeadline(time.Now().Add(handshakeTimeout)); err == nil {
		err = knock(conn, h, secret)
	}
	if err == nil {
		err = conn.SetDeadline(time.Time{})
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// closeWrite tells the peer that no more comes, if the connection can.
func closeWrite(conn net.Conn) bool {
	half, ok := conn.(interface{ CloseWrite() error })
	return ok && half.CloseWrite() == nil
}

// tuneSocket sets what the lane needs. Failures are harmless: the connection
// works with the system's own settings.
func tuneSocket(conn net.Conn, lane laneKind, buffer int) {
	tcp, ok := tlsconn.Socket(conn).(*net.TCPConn)
	if !ok {
		return
	}
	_ = tcp.SetNoDelay(true)
	_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3})
	timeout := bulkTimeout
	small := lane == laneUrgent || lane == laneAsk || lane == laneTalk
	if small {
		timeout = urgentTimeout
	}
	if lane == laneUrgent {
		timeout = outageTimeout
	}
	setUserTimeout(tcp, timeout)
	if lane == laneBulk || lane == laneSnapshot {
		boundUnsent(tcp, unsentMax)
	}
	if buffer > 0 && !small {
		_ = tcp.SetReadBuffer(buffer)
		_ = tcp.SetWriteBuffer(buffer)
	}
}
