package wire

import (
	"math"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// RoundTrip is the shortest recent round trip of the request's TCP connection, or 0 if that is not known.
// The kernel measures it, so it includes none of the client's own time.
func (r *Request) RoundTrip() time.Duration {
	tcp, ok := r.conn.nc.(*net.TCPConn)
	if !ok {
		return 0
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return 0
	}

	var shortest time.Duration
	_ = raw.Control(func(fd uintptr) { // It fails only for a closed connection.
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil && info.Min_rtt != math.MaxUint32 { // That stands for no sample.
			shortest = time.Duration(info.Min_rtt) * time.Microsecond
		}
	})
	return shortest
}
