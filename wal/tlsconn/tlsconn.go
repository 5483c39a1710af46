// Package tlsconn gives TLS connections the vectored write that sockets have.
//
// By itself crypto/tls makes a record of each buffer, however small, and a system call of
// each record of 16 KiB. Here small buffers share records, and records share calls.
package tlsconn

import (
	"bufio"
	"crypto/tls"
	"net"
	"sync"
)

const (
	recordBytes = 16 << 10 // the most that a record carries
	callBytes   = 128 << 10
)

// Conn is a TLS connection.
type Conn struct {
	*tls.Conn
	socket *socket
}

// Server is tls.Server.
func Server(nc net.Conn, config *tls.Config) *Conn {
	s := &socket{Conn: nc}
	return &Conn{tls.Server(s, config), s}
}

// Client is tls.Client.
func Client(nc net.Conn, config *tls.Config) *Conn {
	s := &socket{Conn: nc}
	return &Conn{tls.Client(s, config), s}
}

// Close closes the socket and never waits. Who wants to take leave, which a peer that does
// not read can hold up for seconds, calls CloseWrite before.
func (c *Conn) Close() error { return c.socket.Close() }

// Socket returns what lies below a Conn; any other connection is its own.
func Socket(nc net.Conn) net.Conn {
	if c, ok := nc.(*Conn); ok {
		return c.socket.Conn
	}
	return nc
}

// Write sends bufs over any connection, as bufs.WriteTo does, and uses them up. A Conn must
// have finished its handshake, and have one writer at a time.
func Write(nc net.Conn, bufs *net.Buffers) (int64, error) {
	c, ok := nc.(*Conn)
	if !ok {
		return bufs.WriteTo(nc)
	}
	g := idle.Get().(*gatherers)
	defer g.release()
	g.record.Reset(c.Conn)
	c.socket.hold(g.call)
	n, err := bufs.WriteTo(g.record)
	if err == nil {
		err = g.record.Flush()
	}
	if flushed := c.socket.flush(); err == nil {
		err = flushed
	}
	return n, err
}

// gatherers are lent for one Write: a connection that is silent holds none.
type gatherers struct{ record, call *bufio.Writer }

var idle = sync.Pool{New: func() any {
	return &gatherers{bufio.NewWriterSize(nil, recordBytes), bufio.NewWriterSize(nil, callBytes)}
}}

func (g *gatherers) release() {
	g.record.Reset(nil)
	g.call.Reset(nil)
	idle.Put(g)
}

// socket is what TLS writes its records to.
type socket struct {
	net.Conn
	mu   sync.Mutex    // TLS also writes while it reads: alerts, key updates
	held *bufio.Writer // from hold to flush
}

func (s *socket) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held != nil {
		return s.held.Write(b)
	}
	return s.Conn.Write(b)
}

func (s *socket) hold(in *bufio.Writer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	in.Reset(s.Conn)
	s.held = in
}

func (s *socket) flush() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	held := s.held
	s.held = nil
	return held.Flush()
}
