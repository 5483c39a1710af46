package embedded

import (
	"net"
	"net/url"
	"reflect"
	"syscall"
	"testing"

	"go.etcd.io/etcd/server/v3/embed"
	"golang.org/x/sys/unix"
)

// socketOf finds the socket in the connections that etcd's listener has wrapped around it.
func socketOf(t *testing.T, conn net.Conn) syscall.RawConn {
	t.Helper()
	for {
		if socket, ok := conn.(syscall.Conn); ok {
			raw, err := socket.SyscallConn()
			if err != nil {
				t.Fatal(err)
			}
			return raw
		}

		inner, ok := reflect.TypeAssert[net.Conn](reflect.Indirect(reflect.ValueOf(conn)).Field(0))
		if !ok {
			t.Fatalf("expected a connection in %T", conn)
		}
		conn = inner
	}
}

// Without the bound, members stay apart after a network outage until TCP retransmits.
func TestStreamsToMembersEndWhenUnacknowledged(t *testing.T) {
	l, err := takePeers(&embed.Config{ListenPeerUrls: []url.URL{{Host: "127.0.0.1:0"}}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()

	member, err := new(net.Dialer).DialContext(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = member.Close() }()

	stream, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = stream.Close() }()

	var millis int
	read := func(fd uintptr) { millis, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT) }
	if err := socketOf(t, stream).Control(read); err != nil {
		t.Fatal(err)
	}
	if err != nil || millis != 5000 {
		t.Errorf("expected a bound of 5000 ms, found %d (%v)", millis, err)
	}
}
