package transport

import (
	"context"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
)

// TestLaneIsEmptiedByItsPeer: more than the queue's bound goes through it, burst by
// burst, and nothing of that is left in its accounts.
func TestLaneIsEmptiedByItsPeer(t *testing.T) {
	w := newWorld(t)
	a := w.add(1, func(o *Options) { o.BulkBytes = 1 << 20 })
	b := w.add(2, nil)
	big := strings.Repeat("x", 200<<10)
	for burst := range uint64(8) {
		for i := range uint64(4) {
			a.Send(app(1, 1, 2, 4*burst+i, big))
		}
		for i := range uint64(4) {
			if in := next(t, b.rec.in); in.HW != 4*burst+i {
				t.Fatalf("expected message %d, found %d", 4*burst+i, in.HW)
			}
		}
	}
	if s := a.peerStats(2); s.Drops != 0 || s.QueuedMessages != 0 || s.QueuedBytes != 0 {
		t.Fatalf("after all has arrived: %+v", s)
	}
}

// TestLateMessagesAreReleased: one that found its peer just before that peer was
// forgotten, or the transport closed, is given up like any other.
func TestLateMessagesAreReleased(t *testing.T) {
	w := newWorld(t)
	a := w.add(1, nil)
	released, closed := new(atomic.Int64), new(atomic.Int64)
	p := a.peer(2, true)
	w.lose(2)
	a.ForgetGone()
	for _, l := range p.lanes {
		eventually(t, "lane ended", func() bool {
			l.mu.Lock()
			defer l.mu.Unlock()
			return l.closed
		})
		m := app(1, 1, 2, 1, "late")
		m.Payloads[0].(*fakePayload).released = released
		l.enqueue(m, false)
		if e := next(t, a.rec.unreachable); e != (event{1, 2}) {
			t.Fatalf("%+v", e)
		}
	}
	if released.Load() != int64(len(p.lanes)) {
		t.Fatalf("released %d payloads of %d", released.Load(), len(p.lanes))
	}
	a.Send(snap(1, 2, &source{closed: closed}))
	if err := next(t, a.rec.sent); err == nil || closed.Load() != 1 {
		t.Fatalf("a snapshot for a forgotten peer: %v, closed %d times", err, closed.Load())
	}
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	a.Send(snap(1, 3, &source{closed: closed}))
	if closed.Load() != 2 {
		t.Fatal("a snapshot that came after Close is never closed")
	}
}

// stalled is a connection whose peer stops reading in the middle of a large
// write, until that has timed out, and then reads on.
type stalled struct {
	net.Conn
	once *atomic.Bool
}

func (s stalled) Write(b []byte) (int, error) {
	if len(b) < progressBytes/2 || s.once.Swap(true) {
		return s.Conn.Write(b)
	}
	n, err := s.Conn.Write(b[:len(b)/2])
	if err == nil {
		err = os.ErrDeadlineExceeded
	}
	return n, err
}

// TestHalfAFrameEndsItsConnection: what follows would be read as the rest of it.
func TestHalfAFrameEndsItsConnection(t *testing.T) {
	w := newWorld(t)
	once := new(atomic.Bool)
	a := w.add(1, func(o *Options) {
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
			return stalled{c, once}, err
		}
	})
	b := w.add(2, nil)
	a.Send(app(1, 1, 2, 1, strings.Repeat("x", flushBytes)))
	next(t, a.rec.unreachable)
	a.Send(app(1, 1, 2, 2, "whole"))
	if in := next(t, b.rec.in); in.HW != 2 || string(in.Payloads[0]) != "whole" {
		t.Fatalf("found %+v", in)
	}
	if s := a.peerStats(2); s.Connects != 2 || b.Stats().BadFrames != 0 {
		t.Fatalf("expected a second connection, found %+v; frames refused: %d", s, b.Stats().BadFrames)
	}
}

// A host that vanishes refuses nothing, so only the lane for heartbeats notices soon.
func TestEntriesFollowAPeerToItsNewAddress(t *testing.T) {
	w := newWorld(t)
	a, former := w.add(1, nil), w.add(2, nil)
	a.Send(app(1, 1, 2, 1, "before"))
	a.Send(heartbeat(1, 1, 2, 1))
	next(t, former.rec.in)
	next(t, former.rec.in)

	w.mu.Lock()
	delete(w.addrs, 2)
	w.mu.Unlock()
	moved := w.add(2, nil)
	(*a.peer(2, false).lanes[laneUrgent].newest.Load()).Close()

	eventually(t, "entries arrive at the new address", func() bool {
		a.Send(heartbeat(1, 1, 2, 2))
		a.Send(app(1, 1, 2, 2, "after"))
		for len(former.rec.in) > 0 {
			<-former.rec.in
		}
		for len(a.rec.unreachable) > 0 {
			<-a.rec.unreachable
		}
		for len(moved.rec.in) > 0 {
			if len((<-moved.rec.in).Payloads) > 0 {
				return true
			}
		}
		return false
	})
}

func TestAFailureToConnectIsTold(t *testing.T) {
	w := newWorld(t)
	a, b := w.add(1, nil), w.add(2, nil)
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	a.Send(heartbeat(1, 1, 2, 1))
	eventually(t, "the refusal is told", func() bool { return strings.Contains(a.peerStats(2).Failure, "refused") })
}
