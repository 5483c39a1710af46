package nonblock

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"time"
)

func pair(t *testing.T) (a, b net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err == nil {
		a, err = net.Dial("tcp", l.Addr().String())
	}
	if err == nil {
		b, err = l.Accept()
	}
	if err = errors.Join(err, l.Close()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = a.Close(), b.Close() })
	return a, b
}

// What a full socket does not take is returned, and an ordinary write of it completes the stream.
func TestTryWriteLeavesTheRest(t *testing.T) {
	a, b := pair(t)
	want := make([]byte, 32<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want)
	n, rest := NewWriter(a).TryWrite([][]byte{want[:7], nil, want[7:1000], want[1000:]})
	if n == 0 || n == len(want) {
		t.Fatalf("expected the socket to take a part of %d bytes, found %d", len(want), n)
	}
	go func() {
		_, _ = (*net.Buffers)(&rest).WriteTo(a)
		_ = a.Close()
	}()
	if got, err := io.ReadAll(NewReader(b)); err != nil || !bytes.Equal(got, want) {
		t.Errorf("expected the %d bytes as written, found %d (%v)", len(want), len(got), err)
	}
}

func TestErrorsAreThoseOfNet(t *testing.T) {
	a, b := pair(t)
	r, buf := NewReader(b), make([]byte, 1)
	_ = b.SetReadDeadline(time.Unix(1, 0))
	if _, err := r.Read(buf); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("after the deadline: %v", err)
	}
	_ = b.SetReadDeadline(time.Time{})
	_ = a.(*net.TCPConn).SetLinger(0)
	_ = a.Close()
	if _, err := r.Read(buf); !errors.As(err, new(net.Error)) {
		t.Errorf("after a reset: %v", err)
	}
	if n, rest := NewWriter(a).TryWrite([][]byte{buf}); n != 0 || len(rest) != 1 {
		t.Errorf("a closed connection takes %d bytes, and leaves %v", n, rest)
	}
}
