package remote

import (
	"context"
	"io"
	"net"
	"sync"
)

// bulkConn is a connection to a store that sends megabytes with few system calls.
type bulkConn struct{ net.Conn }

func dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: dialTimeout, KeepAlive: keepAlive}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return bulkConn{conn}, nil
}

var sendBuffers = sync.Pool{New: func() any { return new([paceBytes]byte) }}

// ReadFrom sends a request's body, which package net would do in writes of 32 KiB.
func (c bulkConn) ReadFrom(body io.Reader) (int64, error) {
	buf := sendBuffers.Get().(*[paceBytes]byte)
	defer sendBuffers.Put(buf)
	return io.CopyBuffer(struct{ io.Writer }{c.Conn}, body, buf[:])
}
