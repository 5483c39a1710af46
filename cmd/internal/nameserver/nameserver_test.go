package nameserver

import (
	"errors"
	"net"
	"testing"
	"time"
)

func TestASilentServerGetsLittleTimeWhileAnotherResponds(t *testing.T) {
	first, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = first.Close() }()

	var w Watch
	server := first.LocalAddr().String()
	ask := func(wait time.Duration, responds bool) net.Addr {
		conn, err := w.Dial(t.Context(), "udp", server)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()

		if responds {
			_, err = first.WriteTo([]byte{0}, conn.LocalAddr())
		}
		if err := errors.Join(err, conn.SetDeadline(time.Now().Add(wait))); err != nil {
			t.Fatal(err)
		}
		_, _ = conn.Read(make([]byte, 1))
		return conn.LocalAddr()
	}
	expect := func(when string, hurried bool) {
		if w.hurries(server) != hurried {
			t.Fatalf("%s: expected a short wait: %v", when, hurried)
		}
	}

	ask(0, false)
	expect("the only server is silent", false)

	w.hurries("second")
	expect("there is another", true)

	w.note(server, time.Now().Add(time.Hour)) // so that only a response ends it
	asker := ask(time.Hour, false)
	if _, err := first.WriteTo([]byte{0}, asker); err != nil {
		t.Fatal(err)
	}
	for tries := 0; w.hurries(server) && tries < 1000; tries++ {
		<-time.After(10 * time.Millisecond)
	}
	expect("it has responded after the short wait", false)

	ask(0, false)
	w.note("second", time.Now())
	expect("both are silent", false)

	ask(time.Hour, true)
	w.note("second", time.Time{})
	expect("it has responded", false)

	w.note(server, time.Now().Add(-suspectFor))
	expect("its silence is long ago", false)
}

func TestAbandonedQueriesAreBounded(t *testing.T) {
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}

	query := exchange{UDPConn: conn, watch: new(Watch), abandoned: true}
	query.watch.lingering.Store(lingeringMax)

	if err := query.Close(); err != nil || !errors.Is(conn.Close(), net.ErrClosed) {
		t.Errorf("expected a socket that is closed at once, found an open one or the error %v", err)
	}
}
