package wire

import (
	"net"
	"testing"
	"time"
)

func TestTheRoundTripIsThatOfTCP(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()

	began := time.Now()
	tcp, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	handshake := time.Since(began)

	r := Request{Sender: Sender{conn: &conn{nc: tcp}}}
	if found := r.RoundTrip(); found < time.Microsecond || found > handshake {
		t.Errorf("expected a round trip within the %v of the handshake, found %v", handshake, found)
	}

	_ = tcp.Close()
	pipe, _ := net.Pipe()
	for name, nc := range map[string]net.Conn{"a closed connection": tcp, "a pipe": pipe} {
		r.conn.nc = nc
		if found := r.RoundTrip(); found != 0 {
			t.Errorf("%s: expected no round trip, found %v", name, found)
		}
	}
}
