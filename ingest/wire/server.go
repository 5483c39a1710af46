package wire

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"thermocline/ingest/quota"
)

// Options are what a Server is told. All but Guard, Limits and Features are needed.
type Options struct {
	Guard
	// MaxRequestBytes is socket.request.max.bytes.
	MaxRequestBytes int
	// RequestMemory is queued.max.request.bytes, for all connections together; at
	// least LeastRequestMemory.
	RequestMemory int64
	// MaxLoginBytes is sasl.server.max.receive.size; 0 is 32 KiB.
	MaxLoginBytes int
	// MaxIdle is connections.max.idle.ms.
	MaxIdle time.Duration
	// Limits is what is allowed at the moment, for a connection from a host to a listener.
	Limits func(listener, host string) Limits
	// NewSession makes what handlers keep for a connection (Request.Session).
	NewSession func() any
	// Features are told by ApiVersions, as they are when it is asked.
	Features func() []Feature
	Logger   *slog.Logger
	// Now is the clock of the statistics.
	Now func() time.Time
}

// Server accepts connections and carries requests to their handlers and answers back.
// Its goroutines: one for each Serve call (the caller's), two for each connection, and
// those of requests that wait (Request.Go) and of handlers (Go); all have ended when
// Close returns.
type Server struct {
	// Buffers lends memory for frames and answers.
	Buffers Buffers

	o         Options
	table     table
	requests  requestMemory
	unread    unread
	stats     counters
	log       limitedLog
	conns     connections
	strangers strangers
	pace      pace

	closing, cut       context.Context // see Closing and Cut
	cancelClosing, end context.CancelFunc
	wg                 sync.WaitGroup
}

// ErrServerClosed is what Serve returns after Close.
var ErrServerClosed = errors.New("wire: server closed")

// New returns a server that knows ApiVersions and SASL alone.
func New(o Options) *Server {
	s := &Server{
		o: o, requests: newRequestMemory(o.RequestMemory), log: limitedLog{to: o.Logger},
		conns: connections{hosts: map[*conn]string{}, perHost: map[string]int{}, perListener: map[string]int{}},
	}
	s.Register([]API{s.apiVersionsAPI(), saslHandshakeAPI(), saslAuthenticateAPI()})
	s.unread.most = maxUnread
	s.closing, s.cancelClosing = context.WithCancel(context.Background())
	s.cut, s.end = context.WithCancel(context.Background())
	return s
}

// Register adds APIs, before the first Serve.
func (s *Server) Register(apis []API) {
	for _, a := range apis {
		s.table[a.Key] = a.withDefaults()
	}
}

// Go runs fn, which may outlive the connection that it works for, on a goroutine that
// Close waits for. It is for handlers, while they have a request or another such
// goroutine.
func (s *Server) Go(fn func()) { s.wg.Go(fn) }

// Closing ends when the server closes, once every connection's context has ended.
func (s *Server) Closing() context.Context { return s.closing }

// Cut ends when what is unanswered stays so.
func (s *Server) Cut() context.Context { return s.cut }

// Serve accepts connections from l until Close, or until l fails. It closes l.
func (s *Server) Serve(l net.Listener, as Listener) error {
	defer l.Close()
	if !s.conns.listen(l, func() { s.wg.Add(1) }) {
		return ErrServerClosed
	}
	defer s.wg.Done()
	for {
		nc, err := l.Accept()
		if err == nil {
			s.rest(s.accept(nc, &as))
			continue
		}
		if s.conns.isClosed() {
			return ErrServerClosed
		}
		if errors.Is(err, net.ErrClosed) {
			return fmt.Errorf("wire: listener %v: %w", l.Addr(), err)
		}
		s.log.line("accept failed", "listener", l.Addr().String(), "error", err)
		s.rest(acceptPause) // out of file descriptors, most likely
	}
}

// rest keeps a listener from accepting: new connections wait in the kernel's queue.
func (s *Server) rest(d time.Duration) {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-s.closing.Done():
		}
	}
}

// accept starts a connection, or closes it when there are too many. It returns how long the next
// one has to wait. An address that is beyond its own rate takes nothing of the others'.
func (s *Server) accept(nc net.Conn, on *Listener) (pause time.Duration) {
	host, most := hostOf(nc.RemoteAddr().String()), Unlimited
	if s.o.Limits != nil {
		most = s.o.Limits(on.Name, host)
	}
	wait, ok := s.o.Quotas.Try(quota.Connections, quota.Client{Host: host}, 1, connectPatience)
	if !ok {
		s.reject(nc, errTooFast)
		return 0
	}
	err := s.conns.add(on.Name, host, most, func() *conn {
		c := newConn(s, nc, on)
		if wait > 0 {
			c.mute(wait)
		}
		if on.TLS != nil || on.SASL != nil {
			s.strangers.enter(c, min(most.All/2+1, maxStrangers), most.OnListener/2+1)
		}
		s.wg.Go(newReader(c).loop)
		s.wg.Go(c.writer.loop)
		return c
	})
	switch err {
	case nil:
		s.stats.accepted.Add(1)
		s.stats.connections.Add(1)
		return s.pace.next(time.Now(), on.Name, most)
	case ErrServerClosed:
		reset(nc)
	default:
		s.reject(nc, err)
	}
	return 0
}

func (s *Server) reject(nc net.Conn, why error) {
	s.stats.rejected.Add(1)
	s.log.line("connection refused", "remote", nc.RemoteAddr().String(), "error", why)
	nc.Close()
}

// forget is the last act of a connection's writer.
func (s *Server) forget(c *conn) {
	c.cancel()
	s.strangers.leave(c)
	s.conns.remove(c)
	s.stats.connections.Add(-1)
}

// HangUp ends the connections that have been open for so long, once their answers have left. Those
// that still wait for one at the next call are cut.
func (s *Server) HangUp(age time.Duration) {
	for _, c := range s.conns.list() {
		if c.hungUp.Load() {
			c.abandon()
		} else if time.Since(c.opened) >= age {
			c.isolated.Store(true)
			c.hangUp()
		}
	}
}

// Close stops accepting and reading, lets answers under way leave until ctx
// ends, then cuts the connections. When it returns, all goroutines have ended.
func (s *Server) Close(ctx context.Context) error {
	for _, c := range s.conns.close() {
		c.hangUp()
	}
	s.cancelClosing()
	ended := make(chan struct{})
	go func() {
		s.wg.Wait()
		close(ended)
	}()
	select {
	case <-ended:
		s.end()
		return nil
	case <-ctx.Done():
	}
	s.end()
	for _, c := range s.conns.list() {
		c.nc.Close()
	}
	<-ended
	return ctx.Err()
}
