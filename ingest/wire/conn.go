package wire

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"thermocline/wal/nonblock"
	"thermocline/wal/tlsconn"
)

// conn is what the two directions of a client connection share. A reader owns the
// pipeline's sending end and closes it; a writer closes the socket. Between them are the
// requests whose answers leave in order.
type conn struct {
	srv      *Server
	listener *Listener
	nc       net.Conn // the socket
	stream   net.Conn // what is read and written: the socket, or TLS over it
	remote   string
	opened   time.Time
	login    login
	session  any // of the handlers
	software atomic.Pointer[string]
	ctx      context.Context
	cancel   context.CancelFunc
	failure  sync.Once
	hungUp   atomic.Bool

	hangingUp sync.Once
	// served tells that more than a greeting was answered.
	served atomic.Bool
	// isolated tells a hang-up of Server.HangUp from that of a stop.
	isolated atomic.Bool

	pipeline pipeline
	writer   writer
	async    chan struct{} // slots of Request.Go
	// unanswered counts requests from their place in the queue to their answer.
	unanswered atomic.Int32
	muted      atomic.Int64 // for how many nanoseconds from opened on nothing is read
	finished   finishedBytes
	unread     atomic.Int64 // its part of Server.unread
	writing    atomic.Int64 // unix nanoseconds since when nothing has left; 0: nothing is to leave
	// awaited is the request whose answer the writer waits for; later ones stand behind it.
	awaited atomic.Pointer[Request]
}

func newConn(s *Server, nc net.Conn, on *Listener) *conn {
	stream := nc
	if on.TLS != nil {
		stream = tlsconn.Server(nc, on.TLS)
	}
	ctx, cancel := context.WithCancel(s.cut)
	c := &conn{
		srv: s, listener: on, nc: nc, stream: stream, remote: nc.RemoteAddr().String(), session: s.o.NewSession(), ctx: ctx, cancel: cancel,
		opened: time.Now(), async: make(chan struct{}, maxAsync),
	}
	c.pipeline.wake, c.pipeline.room = make(chan struct{}, 1), make(chan struct{}, 1)
	c.writer = writer{conn: c, direct: nonblock.NewWriter(stream)}
	return c
}

// fail logs why the connection is closed, once, and makes both directions end.
func (c *conn) fail(err error) {
	c.failure.Do(func() {
		c.cancel()
		if quiet(err) {
			return
		}
		c.srv.stats.closedOnError.Add(1)
		c.srv.log.line("connection closed", "remote", c.remote, "error", err)
	})
}

// hangUp has long polls answer at once, and the reader stop.
func (c *conn) hangUp() {
	c.hangingUp.Do(func() {
		c.hungUp.Store(true)
		c.cancel()
		c.nc.SetReadDeadline(time.Unix(1, 0))
	})
}

// drop closes the connection at once, whatever has yet to leave.
func (c *conn) drop(why error) {
	c.fail(why)
	c.nc.Close()
}

// quiet tells whether an end is ordinary: the client went away, was idle, or
// the server closes.
func quiet(err error) bool {
	var ne net.Error
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe) || errors.Is(err, net.ErrClosed) || errors.Is(err, context.Canceled) ||
		errors.Is(err, errIdle) || errors.Is(err, errLoginFailed) || errors.Is(err, ErrServerClosed) || errors.As(err, &ne) && !ne.Timeout()
}

var errIdle = errors.New("wire: connection was idle")

// reset closes a connection on which nothing but a greeting was answered, because the server
// stops or hangs up. Clients take an orderly end before the first answer for a mistake in
// their settings (TLS, SASL), and some give up what they wanted to send; after a
// reset they ask the other brokers.
func reset(nc net.Conn) {
	if tcp, ok := nc.(*net.TCPConn); ok {
		tcp.SetLinger(0)
	}
	nc.Close()
}

// finishedBytes counts the bytes of a connection's answers that are finished and not
// written. Beyond maxFinished no further request is begun.
type finishedBytes struct {
	mu    sync.Mutex
	n     int
	below chan struct{} // closed and replaced when n falls to the limit
}

func (f *finishedBytes) add(n int) {
	f.mu.Lock()
	f.n += n
	if f.n <= maxFinished && f.below != nil {
		close(f.below)
		f.below = nil
	}
	f.mu.Unlock()
}

// wait returns once at most maxFinished bytes are there.
func (f *finishedBytes) wait(ctx context.Context) error {
	for {
		f.mu.Lock()
		if f.n <= maxFinished {
			f.mu.Unlock()
			return nil
		}
		if f.below == nil {
			f.below = make(chan struct{})
		}
		below := f.below
		f.mu.Unlock()
		select {
		case <-below:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
