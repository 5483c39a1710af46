package transport

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"

	"thermocline/wal/nonblock"
	"thermocline/wal/sleep"

	"thermocline/wal/tlsconn"
)

// readBuffer is what a bulk connection reads at a time: many small frames at
// once, and small beside a payload, which is read past it into its own buffer.
const readBuffer = 64 << 10

// frameTimeout bounds the time that a frame's head, a payload, or the next progressBytes of one may take to
// follow what came before: buffers are held meanwhile.
const frameTimeout = 30 * time.Second

type inboundKey struct {
	from uint64
	lane laneKind
}

// inbound is a connection that a peer has dialled; its reader owns it.
type inbound struct {
	conn net.Conn
	from uint64        // whose it is, once that is proved; under Transport.mu
	done chan struct{} // closed when the reader has ended
	arrivals
}

// accept takes connections until the listener closes.
func (t *Transport) accept() {
	failures := 0
	for {
		conn, err := t.o.Listener.Accept()
		if err != nil {
			if t.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			// Out of file descriptors, most likely: it may pass.
			t.log.Error("accepting a connection from another broker failed", "reason", err)
			if !t.pause(backoff.Pause(failures)) {
				return
			}
			failures++
			continue
		}
		failures = 0
		if t.o.TLS.Server != nil {
			conn = tlsconn.Server(conn, t.o.TLS.Server) // its handshake comes with the first read
		}
		c := &inbound{conn: conn, done: make(chan struct{})}
		if !t.admit(c) {
			conn.Close()
			return
		}
		t.door.Enter(conn, maxStrangers)
		t.start(func() { t.serve(c) })
	}
}

// pause waits; false when the transport closes meanwhile.
func (t *Transport) pause(d time.Duration) bool { return sleep.For(t.ctx, d) }

func (t *Transport) admit(c *inbound) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.inbound[c] = struct{}{}
	return true
}

// serve runs a connection from its handshake to its end. Whatever comes over
// it can end this connection only.
func (t *Transport) serve(c *inbound) {
	defer func() {
		c.conn.Close()
		close(c.done)
		t.door.Leave(c.conn)
		t.mu.Lock()
		delete(t.inbound, c)
		for k, cur := range t.current {
			if cur == c {
				delete(t.current, k)
			}
		}
		t.mu.Unlock()
	}()
	h, proof, err := t.meet(c)
	if err != nil {
		return
	}
	p, st, err := t.welcome(c, h)
	if err != nil {
		t.refuse(c, h, proof, st, err)
		return
	}
	if h.lane == laneSnapshot {
		defer func() { <-t.inSlots }()
	}
	tuneSocket(c.conn, h.lane, t.o.SocketBuffer)
	if _, err := c.conn.Write(proof.seal(answer{version: h.version, status: statusWelcome, replica: t.o.Replica})); err != nil {
		return
	}
	if err := c.conn.SetDeadline(time.Time{}); err != nil {
		return
	}
	p.count.accepts.Add(1)
	switch h.lane {
	case laneSnapshot:
		err = t.receiveSnapshot(c.conn, p, h)
	case laneAsk:
		err = t.answerAll(c.conn, p, h.from)
	case laneTalk:
		err = t.talk(c.conn, p, h.from)
		if t.o.Disconnected != nil {
			t.o.Disconnected()
		}
	case laneTunnel:
		t.o.Tunnel(c.conn)
	default:
		err = t.receive(c, p, h)
	}
	t.closing(h, err)
}

// closing says why a connection has ended, where that is news.
func (t *Transport) closing(h hello, err error) {
	if errors.Is(err, ErrFrame) || errors.Is(err, ErrVersion) {
		t.count.badFrames.Add(1)
	}
	switch {
	case err == nil, err == io.EOF, t.ctx.Err() != nil, errors.Is(err, net.ErrClosed):
	default:
		t.log.Warn("incoming connection closed", "peer", t.nameOf(h.from), "lane", h.lane.String(), "reason", err)
	}
}

// meet finds out who has dialled, and refuses whoever cannot prove it.
func (t *Transport) meet(c *inbound) (hello, *proof, error) {
	if err := c.conn.SetDeadline(time.Now().Add(strangerTimeout)); err != nil {
		return hello{}, nil, err
	}
	h, err := readHello(c.conn)
	st := statusWelcome
	var p *proof
	switch {
	case errors.Is(err, ErrVersion):
		st = statusVersion
	case err != nil:
		st = statusMalformed
	case h.cluster != t.o.ClusterID:
		st, err = statusCluster, fmt.Errorf("expected cluster %q, found %q: %w", t.o.ClusterID, h.cluster, ErrHandshake)
	case h.version == unprovenVersion:
		if m, ok := t.o.Members(h.from); !ok || !m.Unproven {
			st, err = statusVersion, fmt.Errorf("handshake without proof, and the metadata knows of no older binary there: %w", ErrVersion)
		}
	default:
		if p, err = challenge(c.conn, &h, t.o.Secrets); err != nil {
			st = statusSecret
		}
	}
	if err == nil {
		t.door.Leave(c.conn)
		err = c.conn.SetDeadline(time.Now().Add(handshakeTimeout))
	}
	if st != statusWelcome {
		t.refuse(c, h, nil, st, err)
	}
	return h, p, err
}

// welcome gives a peer that has proved itself its place, or the reason why not.
func (t *Transport) welcome(c *inbound, h hello) (*peer, status, error) {
	if h.to != t.o.Replica || h.from == h.to || h.from == 0 {
		return nil, statusReplica, fmt.Errorf("expected a message for replica %d, found one from %d to %d: %w", t.o.Replica, h.from, h.to, ErrHandshake)
	}
	t.mu.Lock()
	c.from = h.from // before the look at Members: ForgetGone looks in the other order
	full := len(t.inbound) > maxInbound
	t.mu.Unlock()
	if _, known := t.o.Members(h.from); !known {
		return nil, statusGone, fmt.Errorf("the metadata names no replica %d (yet): %w", h.from, ErrHandshake)
	}
	p := t.peer(h.from, true)
	if full || p == nil || !t.place(c, h) {
		return nil, statusBusy, fmt.Errorf("too many connections: %w", ErrHandshake)
	}
	return p, statusWelcome, nil
}

// place gives the connection its role. A snapshot takes one of the slots. A
// lane replaces the peer's connection before it, which the peer has given up;
// its reader must have ended, or messages could overtake each other.
func (t *Transport) place(c *inbound, h hello) bool {
	if h.lane == laneAsk && t.o.Answer == nil || h.lane == laneTalk && t.o.Talk == nil {
		return false
	}
	if h.lane == laneTunnel { // any number side by side, and never on a peer's mere word
		return t.o.Tunnel != nil && h.version != unprovenVersion
	}
	if h.lane == laneSnapshot {
		select {
		case t.inSlots <- struct{}{}:
			return true
		default:
			return false
		}
	}
	k := inboundKey{h.from, h.lane}
	t.mu.Lock()
	old := t.current[k]
	t.current[k] = c
	t.mu.Unlock()
	if old == nil {
		return true
	}
	old.conn.Close()
	timer := time.NewTimer(handshakeTimeout)
	defer timer.Stop()
	select {
	case <-old.done:
		return true
	case <-t.ctx.Done():
	case <-timer.C:
		// Its last message is still held back by the handler. The old reader
		// is the current one again, for the next try to wait on.
		t.mu.Lock()
		if t.current[k] == c {
			t.current[k] = old
		}
		t.mu.Unlock()
	}
	return false
}

// refuse answers with the reason, and closes in a way that lets the answer
// arrive. Whoever has not proved himself is told nothing of this side.
func (t *Transport) refuse(c *inbound, h hello, p *proof, st status, err error) {
	t.count.refused.Add(1)
	if t.ctx.Err() != nil {
		return
	}
	if err != io.ErrUnexpectedEOF && t.refusals.tell(time.Now()) { // not someone who only knocked
		level := slog.LevelWarn
		if st == statusBusy && h.lane == laneSnapshot {
			level = slog.LevelDebug // a new replica gets its shards' snapshots one after the other
		}
		t.log.Log(t.ctx, level, "peer refused", "address", c.conn.RemoteAddr().String(), "peer", t.nameOf(h.from), "lane", h.lane.String(), "reason", err)
	}
	a := answer{version: protocolVersion, status: st}
	if p != nil {
		a.replica = t.o.Replica
	}
	if _, err := c.conn.Write(p.seal(a)); err != nil {
		return
	}
	// Unread bytes at close make the kernel send a reset, which may overtake
	// the answer. So: no more from us, then read what there is, within bounds.
	if closeWrite(c.conn) {
		_ = c.conn.SetReadDeadline(time.Now().Add(time.Second))
		_, _ = io.CopyN(io.Discard, c.conn, 4<<10)
	}
}

// receive hands frames to the handler until the connection ends.
func (t *Transport) receive(c *inbound, p *peer, h hello) error {
	conn := c.conn
	from := nonblock.NewReader(conn)
	if h.lane == laneUrgent {
		responses := responder{from: from, to: p.lanes[laneUrgent]}
		defer responses.flush()
		from = responses
	} else {
		from = countingReader{from: from, arrivals: &c.arrivals}
	}

	// An idle connection is no trouble, one that stops inside a frame is.
	timed := &timedReader{from: from, conn: conn}
	r := bufio.NewReaderSize(timed, readBuffer)
	f := frameReader{r: r, bufs: t.o.Buffers}
	f.body = func(n int) {
		if r.Buffered() < n {
			timed.start()
		}
	}
	for {
		in, err := f.next()
		if err != nil {
			return err
		}
		if in.From != h.from || in.To != h.to {
			putPayloads(t.o.Buffers, in)
			return fmt.Errorf("frame: expected from %d to %d, found %d and %d: %w", h.from, h.to, in.From, in.To, ErrFrame)
		}
		if err := timed.stop(); err != nil {
			putPayloads(t.o.Buffers, in)
			return err
		}
		p.count.framesIn.Add(1)
		p.count.bytesIn.Add(uint64(f.size))
		if in.Shard == linkShard {
			putPayloads(t.o.Buffers, in)
			p.link.receive(in.Raft)
			continue
		}
		t.o.Handler.Receive(in)
	}
}
