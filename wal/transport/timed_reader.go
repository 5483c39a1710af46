package transport

import (
	"io"
	"net"
	"time"
)

// timedReader reads a connection. From start until stop, each progressBytes must come within frameTimeout.
type timedReader struct {
	from io.Reader
	conn net.Conn

	started bool
	// read counts the bytes since the deadline was set.
	read int
}

func (r *timedReader) Read(p []byte) (int, error) {
	if r.started && r.read >= progressBytes {
		r.start()
	}

	n, err := r.from.Read(p)
	r.read += n
	return n, err
}

func (r *timedReader) start() {
	r.started, r.read = true, 0
	_ = r.conn.SetReadDeadline(time.Now().Add(frameTimeout)) // The next read reports a closed connection.
}

func (r *timedReader) stop() error {
	if !r.started {
		return nil
	}

	r.started = false
	return r.conn.SetReadDeadline(time.Time{})
}
