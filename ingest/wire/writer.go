package wire

import (
	"fmt"
	"net"
	"time"

	"thermocline/wal/tlsconn"
)

// writer sends a connection's answers.
type writer struct {
	*conn
	bufs net.Buffers // scratch
}

// loop sends answers in order until the queue is closed and empty, or the
// connection fails; then it closes the socket and disposes of what is left.
// Answers that are ready at the same time leave with one system call.
func (c *writer) loop() {
	defer c.srv.forget(c.conn)
	var broken, answered bool
	var ready []*Request
	var next *Request // taken from the queue, and not ready when it was looked at
	for {
		if next == nil {
			var ok bool
			if next, ok = <-c.queue; !ok {
				break
			}
		}
		c.awaitAnswer(next)
		ready, next = c.gather(append(ready[:0], next))
		for _, r := range ready {
			r.auditLate()
		}
		if !broken {
			if err := c.write(ready); err != nil {
				c.fail(err)
				broken = true
				c.nc.Close() // ends the reader; later requests are only disposed of
			}
		}
		for i, r := range ready {
			answered = answered || !greeting(r.api.Key)
			r.dispose()
			ready[i] = nil
			c.unanswered.Add(-1)
		}
	}
	c.cancel()
	if !answered && c.hungUp.Load() {
		reset(c.nc)
		return
	}
	if secure, ok := c.stream.(*tlsconn.Conn); ok {
		_ = secure.CloseWrite() // a courtesy: OpenSSL reports an end without it as an error
	}
	c.nc.Close()
}

// awaitAnswer waits for a request's answer. When connections are cut, what is
// unanswered stays so.
func (c *writer) awaitAnswer(r *Request) {
	c.awaited.Store(r)
	defer c.awaited.Store(nil)
	select {
	case <-r.done:
	case <-c.srv.cut.Done():
		r.Abort(ErrServerClosed)
		<-r.done
	}
}

// gather adds the answers that are ready without waiting, and returns the
// first one that is not.
func (c *writer) gather(ready []*Request) ([]*Request, *Request) {
	for len(ready) < maxGathered {
		select {
		case r, ok := <-c.queue:
			if !ok {
				return ready, nil
			}
			select {
			case <-r.done:
				ready = append(ready, r)
			default:
				return ready, r
			}
		default:
			return ready, nil
		}
	}
	return ready, nil
}

// write sends answers, up to the first that closes the connection instead.
func (c *writer) write(ready []*Request) error {
	bufs := c.bufs[:0]
	var aborted error
	size, stored := 0, 0
	for i, r := range ready {
		if r.aborted != nil {
			ready, aborted = ready[:i], fmt.Errorf("%s: %w", r.api.Name, r.aborted)
			break
		}
		if r.later != nil {
			since := r.Working()
			r.encode(r.later())
			r.Worked(since)
		}
		if r.silent {
			continue
		}
		bufs = append(bufs, *r.head)
		bufs = append(bufs, r.rest...)
		size += len(*r.head) + r.restSize
		stored += r.restSize
		if r.Throttle > 0 { // before the answer leaves, so that it holds for the next request
			c.mute(r.Throttle)
		}
	}
	c.bufs = bufs // keeps what has grown; WriteTo consumes the copy
	if size > 0 {
		now := time.Now()
		c.writing.Store(now.UnixNano())
		err := c.nc.SetWriteDeadline(now.Add(writeWait + time.Duration(size/writeRate)*time.Second))
		switch {
		case err != nil:
		case len(bufs) == 1 || stored == 0 && size > writeStep:
			err = c.writeSteps(bufs)
		default:
			_, err = tlsconn.Write(c.stream, &bufs)
		}
		c.writing.Store(0)
		if err == nil && c.listener.TLS != nil {
			err = c.nc.SetWriteDeadline(time.Time{}) // TLS answers key updates by itself, at any time
		}
		if err != nil {
			return fmt.Errorf("answers of %d bytes: %w", size, err)
		}
	}
	for _, r := range ready {
		c.srv.stats.count(r, c.srv.o.Now())
	}
	return aborted
}

// writeSteps writes large answers so that it can be seen whether they are read.
func (c *writer) writeSteps(bufs net.Buffers) error {
	for _, b := range bufs {
		for len(b) > 0 {
			n, err := c.stream.Write(b[:min(len(b), writeStep)])
			if err != nil {
				return err
			}
			if b = b[n:]; len(b) > 0 {
				c.writing.Store(time.Now().UnixNano())
			}
		}
	}
	return nil
}
