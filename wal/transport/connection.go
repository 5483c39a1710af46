package transport

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"thermocline/wal/tlsconn"
)

// connection is one that a lane has dialled. Its lane writes to it, and anybody may look at it or end it.
type connection struct {
	net.Conn
	madeAt  time.Time
	endedAt atomic.Pointer[time.Time]
	// offered counts the bytes of all writes, those under way included.
	offered atomic.Uint64
}

func (c *connection) isOpen() bool { return c.endedAt.Load() == nil }

// end closes it, which also ends a write that is under way.
func (c *connection) end() {
	c.endedAt.CompareAndSwap(nil, new(time.Now()))
	_ = c.Close()
}

// abort is end, but the kernel also gives up what it has yet to send.
func (c *connection) abort() {
	if tcp, ok := tlsconn.Socket(c.Conn).(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
	}
	c.end()
}

// awaitEnd notices a connection that the peer or the kernel ends. Nothing ever comes back on a lane,
// so a read returns only then.
func (c *connection) awaitEnd(ctx context.Context) {
	stop := context.AfterFunc(ctx, c.end)
	defer stop()

	var b [1]byte
	_, _ = c.Read(b[:])
	c.end()
}
