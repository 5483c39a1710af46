package nameserver

import (
	"errors"
	"net"
	"testing"
	"time"
)

func TestASlowServerKeepsItsTimeWhileTheOtherRefuses(t *testing.T) {
	other, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	var w Watch
	conn, err := w.Dial(t.Context(), "udp", other.LocalAddr().String())
	if err := errors.Join(err, other.Close()); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()

	_, err = conn.Write([]byte{0})
	if err := errors.Join(err, conn.SetDeadline(time.Now().Add(time.Second))); err != nil {
		t.Fatal(err)
	}
	_, err = conn.Read(make([]byte, 1))

	w.note("slow", time.Now())
	if w.hurries("slow") {
		t.Errorf("expected the full wait, since the other server has failed with %v", err)
	}
}
