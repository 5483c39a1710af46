package mirror

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli"
	"thermocline/cmd/cli/groups"
)

const (
	// dialWithin is the client library's own limit.
	dialWithin = 10 * time.Second
	// writeBytes is how much of a request must leave within one write deadline.
	writeBytes = 64 << 10
)

// patientClient returns a client that waits for a request or a response as long as that keeps moving. The library gives a whole one
// ten seconds, and then drops it. At 2.5 Mbit/s a fetch of 4 MiB takes 13 s, so nothing would ever be copied.
func patientClient(ctx context.Context, c *cli.Cluster) (*kgo.Client, error) {
	secure, err := c.Security.TLS()
	if err != nil {
		return nil, err
	}

	plain := &net.Dialer{Timeout: dialWithin}
	dial := plain.DialContext
	if secure != nil {
		dial = (&tls.Dialer{NetDialer: plain, Config: secure}).DialContext
	}

	dialPatiently := func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &patientConn{Conn: conn}, nil
	}

	// The library refuses a dialer beside TLS settings.
	return c.Client(ctx, kgo.DialTLSConfig(nil), kgo.Dialer(dialPatiently), groups.OffsetsByName())
}

// patientConn takes each deadline for the longest time without any progress.
type patientConn struct {
	net.Conn
	reading, writing idleDeadline
}

// SetReadDeadline implements net.Conn.
func (c *patientConn) SetReadDeadline(at time.Time) error {
	return c.reading.set(c.Conn.SetReadDeadline, at)
}

// SetWriteDeadline implements net.Conn.
func (c *patientConn) SetWriteDeadline(at time.Time) error {
	return c.writing.set(c.Conn.SetWriteDeadline, at)
}

// Read implements net.Conn.
func (c *patientConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.reading.putOff(c.Conn.SetReadDeadline)
	}
	return n, err
}

// Write implements net.Conn.
func (c *patientConn) Write(p []byte) (sent int, _ error) {
	for piece := range slices.Chunk(p, writeBytes) {
		n, err := c.Conn.Write(piece)
		if sent += n; err != nil {
			return sent, err
		}
		c.writing.putOff(c.Conn.SetWriteDeadline)
	}
	return sent, nil
}

// idleDeadline is the deadline of one direction of a connection.
type idleDeadline struct {
	// mu keeps progress from putting off the deadline by which another goroutine cancels a call.
	mu sync.Mutex
	// ahead is how far away the deadline was when it was set. It is not positive if there is none to put off.
	ahead time.Duration
}

func (d *idleDeadline) set(apply func(time.Time) error, at time.Time) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.ahead = time.Until(at)
	return apply(at)
}

func (d *idleDeadline) putOff(apply func(time.Time) error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.ahead > 0 {
		_ = apply(time.Now().Add(d.ahead)) // The next call reports a connection that is closed.
	}
}
