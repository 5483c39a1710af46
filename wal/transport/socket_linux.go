package transport

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// setUserTimeout makes the kernel give a connection up when what was sent is
// not acknowledged for so long. Without it a cut network is noticed after a
// quarter of an hour, and a healed one used again only at the next
// retransmission, which may be two minutes away; a new connection is at once.
func setUserTimeout(conn *net.TCPConn, d time.Duration) {
	setOption(conn, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
}

// boundUnsent makes a write wait while the kernel has so many bytes that it has not sent yet.
func boundUnsent(conn *net.TCPConn, bytes int) { setOption(conn, unix.TCP_NOTSENT_LOWAT, bytes) }

func setOption(conn *net.TCPConn, option, value int) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, option, value)
	})
}
