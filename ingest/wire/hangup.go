package wire

import (
	"io"
	"time"
)

// A broker hangs up when it is cut off, and its clients may be cut off from it too. TCP sends a reset only
// once, so such a client would wait for its response until its own timeout. An orderly end is sent again.

// discardFor is ample for what has already arrived in a socket.
const discardFor = 100 * time.Millisecond

// abandon closes a connection that still waits for a response.
func (c *conn) abandon() {
	if !c.served.Load() {
		reset(c.nc)
		return
	}
	_ = c.nc.Close()
}

// discardUnread empties the socket after a hang-up, since closing over unread bytes is a reset.
// A server that stops does not take the time.
func (c *reader) discardUnread() {
	if !c.isolated.Load() {
		return
	}

	c.hangUp() // This waits until its deadline is set, which would undo ours.
	if c.nc.SetReadDeadline(time.Now().Add(discardFor)) == nil {
		_, _ = io.Copy(io.Discard, c.nc)
	}
}
