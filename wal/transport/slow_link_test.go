package transport

import (
	"errors"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// slowConn reads 100 kB a second, and nothing once it has read its limit.
type slowConn struct {
	net.Conn
	limit int
}

func (c *slowConn) Read(p []byte) (int, error) {
	const bytesPerSecond = 100_000
	<-time.After(time.Second)

	n, err := c.Conn.Read(p[:min(len(p), bytesPerSecond, c.limit)])
	c.limit -= n
	return n, err
}

// sendSlowly sends a payload over such a connection, and returns how both sides have ended.
func sendSlowly(t *testing.T, payload string, limit int) (arrived *recorder, sending, receiving error) {
	near, far := net.Pipe()
	arrived = newRecorder()
	p := newScriptedPeer(t)
	p.from.o.Handler, p.from.o.Buffers = arrived, &countingBuffers{}

	ended := make(chan error)
	go func() {
		ended <- p.from.receive(&inbound{conn: &slowConn{far, limit}}, p.peer, hello{lane: laneBulk, from: 2, to: 1})
	}()

	var w frameWriter
	w.begin(&connection{Conn: near}, bulkTimeout)
	if sending = w.add(app(1, 2, 1, 1, payload)); sending == nil {
		sending = w.flush()
	}
	w.end()

	synctest.Wait()
	_ = near.Close()
	return arrived, sending, <-ended
}

// It would else be sent again for ever, and its shard would commit nothing behind it.
func TestAPayloadMayTakeLongerThanTheTimeoutsWhileItMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		payload := strings.Repeat("0123456789", 2_000_000)

		arrived, sending, receiving := sendSlowly(t, payload, 2*len(payload))
		if sending != nil || len(arrived.in) != 1 {
			t.Fatalf("expected the payload, found the errors %v and %v", sending, receiving)
		}
		if string((<-arrived.in).Payloads[0]) != payload {
			t.Error("expected the payload that was sent, found other bytes")
		}
	})
}

func TestAPayloadThatStopsMovingIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		payload := strings.Repeat("0123456789", 2_000_000)

		_, sending, receiving := sendSlowly(t, payload, len(payload)/2)
		if !errors.Is(sending, os.ErrDeadlineExceeded) || receiving == nil {
			t.Errorf("expected a time-out, found the errors %v and %v", sending, receiving)
		}
	})
}
