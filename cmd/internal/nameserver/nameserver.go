// Package nameserver keeps a silent name server from delaying every look-up of the process.
//
// Go's resolver asks the servers in order, and by default waits 5 s for each. Many dials have less time
// than that, such as those of etcd's client and members. They would never get to the second server.
package nameserver

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// shortWait is what a server gets after it has been silent. It is still asked first, since the others may know fewer names.
	shortWait = 100 * time.Millisecond
	// suspectFor is how long that lasts after its last silence, unless it responds.
	suspectFor = 10 * time.Second
	// fullWait is the resolver's default.
	fullWait = 5 * time.Second
	// responseBytes is more than the resolver allows a response.
	responseBytes = 4096
	// lingeringMax bounds the abandoned queries that wait in the background, each with a socket.
	lingeringMax = 32
)

// Watch remembers which name servers have been silent. The zero value is ready, for any goroutine.
type Watch struct {
	lingering atomic.Int32

	mu sync.Mutex
	// silentAt has each server that was asked. The time is zero unless its last full wait was in vain.
	silentAt map[string]time.Time
}

// Dial is for net.Resolver.Dial.
func (w *Watch) Dial(ctx context.Context, network, server string) (net.Conn, error) {
	hurried := w.hurries(server)
	conn, err := new(net.Dialer).DialContext(ctx, network, server)

	if udp, ok := conn.(*net.UDPConn); ok {
		return &exchange{UDPConn: udp, watch: w, server: server, hurried: hurried}, nil
	}
	return conn, err
}

// hurries tells that a server has been silent lately, and another has not.
func (w *Watch) hurries(server string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.silentAt == nil {
		w.silentAt = map[string]time.Time{}
	}
	if time.Since(w.silentAt[server]) >= suspectFor {
		w.silentAt[server] = time.Time{}
		return false
	}

	for _, at := range w.silentAt {
		if time.Since(at) >= suspectFor {
			return true
		}
	}
	return false
}

func (w *Watch) note(server string, silentAt time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.silentAt[server] = silentAt
}

// exchange is the connection of one query. The resolver needs it to be a net.PacketConn.
type exchange struct {
	*net.UDPConn
	watch   *Watch
	server  string
	hurried bool
	// abandoned tells that the short wait has ended without a response.
	abandoned bool
}

// Read implements net.Conn.
func (e *exchange) Read(p []byte) (int, error) {
	if e.hurried {
		if err := e.SetReadDeadline(time.Now().Add(shortWait)); err != nil {
			return 0, err
		}
	}

	n, err := e.UDPConn.Read(p)
	switch {
	case err == nil:
		e.watch.note(e.server, time.Time{})
	case e.hurried && errors.Is(err, os.ErrDeadlineExceeded):
		e.abandoned = true
	default:
		e.watch.note(e.server, time.Now())
	}
	return n, err
}

// Close implements net.Conn. A query that was abandoned still gets its full
// time in the background, so that a server which is only slow is trusted again at once.
func (e *exchange) Close() error {
	if !e.abandoned || e.SetReadDeadline(time.Now().Add(fullWait)) != nil {
		return e.UDPConn.Close()
	}

	if e.watch.lingering.Add(1) > lingeringMax {
		e.watch.lingering.Add(-1)
		return e.UDPConn.Close()
	}

	patient := exchange{UDPConn: e.UDPConn, watch: e.watch, server: e.server}
	go func() {
		defer e.watch.lingering.Add(-1)
		_, _ = patient.Read(make([]byte, responseBytes)) // It notes the outcome.
		_ = patient.Close()
	}()
	return nil
}
