package mirror

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli"
)

// dialWithin is the client library's own limit.
const dialWithin = 10 * time.Second

// patientClient returns a client that waits for a response as long as that keeps arriving. The library gives a whole one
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
	return c.Client(ctx, kgo.DialTLSConfig(nil), kgo.Dialer(dialPatiently))
}

// patientConn takes a read deadline for the longest time without any bytes.
type patientConn struct {
	net.Conn

	// mu keeps a read from putting off the deadline by which another goroutine cancels it.
	mu sync.Mutex
	// silence is how far ahead the deadline was when it was set. It is not positive if there is none to put off.
	silence time.Duration
}

// SetReadDeadline implements net.Conn.
func (c *patientConn) SetReadDeadline(deadline time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.silence = time.Until(deadline)
	return c.Conn.SetReadDeadline(deadline)
}

// Read implements net.Conn.
func (c *patientConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)

	c.mu.Lock()
	defer c.mu.Unlock()

	if n > 0 && c.silence > 0 {
		_ = c.Conn.SetReadDeadline(time.Now().Add(c.silence)) // The next read reports a connection that is closed.
	}
	return n, err
}
