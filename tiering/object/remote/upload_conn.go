package remote

import (
	"context"
	"io"
	"net"
	"sync"
)

// uploadConn writes a request's body in pieces of paceBytes. Without TLS, net/http passes over its own
// write buffer and leaves the body to the connection, and a TCPConn would make a system call for every 32 KiB.
type uploadConn struct{ net.Conn }

var uploadBuffers = sync.Pool{New: func() any { return new([paceBytes]byte) }}

// ReadFrom implements io.ReaderFrom.
func (c uploadConn) ReadFrom(body io.Reader) (int64, error) {
	buffer := uploadBuffers.Get().(*[paceBytes]byte)
	defer uploadBuffers.Put(buffer)

	// The wrapper hides the TCPConn's own ReadFrom, which would not use the buffer.
	return io.CopyBuffer(struct{ io.Writer }{c.Conn}, body, buffer[:])
}

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

func forUploads(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return uploadConn{conn}, nil
	}
}
