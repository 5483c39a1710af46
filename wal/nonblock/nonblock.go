// Package nonblock reads and writes TCP connections with fewer thread switches than package net.
//
// Go's sockets never block, yet each call tells the scheduler that it might. That wakes the
// runtime's monitor thread, which hands the processor to yet another thread if the call takes
// more than some 20 µs, as a write over a fast link does. The calls here skip that.
//
// All of it is for plain TCP on Linux. Other connections are read as they are, and have no Writer.
package nonblock

import (
	"io"
	"net"
	"os"
	"syscall"
)

func rawConn(nc net.Conn) syscall.RawConn {
	tcp, ok := nc.(*net.TCPConn)
	if !ok || !supported {
		return nil
	}
	raw, _ := tcp.SyscallConn() // a connection that has none is used as it is
	return raw
}

// reader keeps its arguments and its bound method, so that a read allocates nothing.
type reader struct {
	nc   net.Conn
	raw  syscall.RawConn
	try  func(fd uintptr) bool
	buf  []byte
	n    int
	fail syscall.Errno
}

// NewReader reads a connection for one goroutine. It waits for bytes, and keeps to the connection's deadline.
func NewReader(nc net.Conn) io.Reader {
	r := &reader{nc: nc, raw: rawConn(nc)}
	if r.raw == nil {
		return nc
	}

	r.try = func(fd uintptr) bool {
		for r.fail = syscall.EINTR; r.fail == syscall.EINTR; {
			r.n, r.fail = read(fd, r.buf)
		}
		return r.fail != syscall.EAGAIN
	}
	return r
}

func (r *reader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}

	r.buf = p
	err := r.raw.Read(r.try)
	r.buf = nil

	switch {
	case err != nil:
		return 0, err
	case r.fail != 0:
		return 0, &net.OpError{Op: "read", Net: "tcp", Source: r.nc.LocalAddr(), Addr: r.nc.RemoteAddr(), Err: os.NewSyscallError("read", r.fail)}
	case r.n == 0:
		return 0, io.EOF
	}
	return r.n, nil
}

// Writer writes what a connection takes at once. Its owner must not write in any other way meanwhile.
type Writer struct {
	raw    syscall.RawConn
	try    func(fd uintptr)
	vector vector
	n      int
}

// NewWriter returns nil for a connection that cannot be written to in this way.
func NewWriter(nc net.Conn) *Writer {
	w := &Writer{raw: rawConn(nc)}
	if w.raw == nil {
		return nil
	}
	w.try = func(fd uintptr) { w.n = w.vector.write(fd) }
	return w
}

// TryWrite never waits. It returns how many bytes it has written and the rest of bufs, whose first
// slice it may shorten in place. It has no error: an ordinary write of the rest will tell.
func (w *Writer) TryWrite(bufs [][]byte) (n int, rest [][]byte) {
	w.n = 0
	w.vector.set(bufs)
	_ = w.raw.Control(w.try)
	w.vector.set(nil)

	left := w.n
	for len(bufs) > 0 && left >= len(bufs[0]) {
		left = left - len(bufs[0])
		bufs = bufs[1:]
	}
	if left > 0 {
		bufs[0] = bufs[0][left:]
	}
	return w.n, bufs
}
