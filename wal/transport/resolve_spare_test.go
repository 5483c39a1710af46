package transport

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// closableConn can only be closed.
type closableConn struct {
	net.Conn
	closed bool
}

func (c *closableConn) Close() error {
	c.closed = true
	return nil
}

func TestOfTwoConnectionsToOneNameTheLaterIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := &closableConn{}, &closableConn{}
		conns := map[string]net.Conn{"first": first, "second": second}
		slowDial := func(_ context.Context, address net.IPAddr) (net.Conn, error) {
			<-time.After(2 * fallbackDelay)
			return conns[address.Zone], nil
		}

		conn, err := dialAny(t.Context(), []net.IPAddr{{Zone: "first"}, {Zone: "second"}}, slowDial)
		if err != nil || conn != first {
			t.Fatalf("expected the first connection, found %v and the error %v", conn, err)
		}

		if first.closed {
			t.Error("expected the first connection to be open, found it closed")
		}
		if !second.closed {
			t.Error("expected the second connection to be closed, found it open")
		}
	})
}
