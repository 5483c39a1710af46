package remote

import (
	"context"
	"io"
	"net"
	"sync"

	"thermocline/wal/nonblock"
)

// bulkConn is a connection to a store that moves megabytes with few system calls and thread switches.
type bulkConn struct {
	net.Conn
	reader io.Reader
}

func dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: dialTimeout, KeepAlive: keepAlive}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &bulkConn{Conn: conn, reader: nonblock.NewReader(conn)}, nil
}

// Read is for one goroutine at a time, as net/http uses it.
func (c *bulkConn) Read(p []byte) (int, error) { return c.reader.Read(p) }

var sendBuffers = sync.Pool{New: func() any { return new([paceBytes]byte) }}

// ReadFrom sends a request's body, which package net would do in writes of 32 KiB.
func (c *bulkConn) ReadFrom(body io.Reader) (int64, error) {
	buf := sendBuffers.Get().(*[paceBytes]byte)
	defer sendBuffers.Put(buf)
	return io.CopyBuffer(struct{ io.Writer }{c.Conn}, body, buf[:])
}
