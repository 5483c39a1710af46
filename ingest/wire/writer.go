package wire

import (
	"fmt"
	"io"
	"net"
	"time"

	"thermocline/wal/nonblock"
	"thermocline/wal/tlsconn"
)

// writer sends a connection's answers. Its fields belong to whoever is writing (pipeline).
type writer struct {
	conn   *conn
	direct *nonblock.Writer // nil where only the writer's goroutine can write
	// taken are the requests that are being written. Once they are encoded, unsent is what has
	// yet to leave of them, in the memory of bufs.
	taken        []*Request
	encoded      bool
	bufs, unsent net.Buffers
	files        []*io.SectionReader // for the nil slices in bufs
	size, stored int
	aborted      error
	// broken: a write has failed.
	broken bool
}

// loop sends answers in order until the pipeline is closed and empty, or the
// connection fails; then it closes the socket and disposes of what is left.
// Answers that are ready at the same time leave with one system call.
func (w *writer) loop() {
	c := w.conn
	defer c.srv.forget(c)
	for c.awaitResponses() {
		for _, r := range w.taken {
			r.auditLate()
		}
		if !w.broken {
			if err := w.write(); err != nil {
				c.fail(err)
				w.broken = true
				c.nc.Close() // ends the reader; later requests are only disposed of
			}
		}
		w.dispose()
		c.pipeline.written()
	}
	c.cancel()
	if !c.served.Load() && c.hungUp.Load() {
		reset(c.nc)
		return
	}
	if secure, ok := c.stream.(*tlsconn.Conn); ok {
		_ = secure.CloseWrite() // a courtesy: OpenSSL reports an end without it as an error
	}
	c.nc.Close()
}

// tryWrite writes the taken response without waiting, and tells whether all of it has left.
func (w *writer) tryWrite() bool {
	if w.broken {
		return false
	}
	w.encode()
	if len(w.files) > 0 {
		return false
	}
	if _, w.unsent = w.direct.TryWrite(w.unsent); len(w.unsent) > 0 {
		return false
	}
	w.count()
	w.dispose()
	return true
}

// dispose gives back all that the taken requests hold.
func (w *writer) dispose() {
	for _, r := range w.taken {
		if !w.conn.served.Load() && !greeting(r.api.Key) {
			w.conn.served.Store(true)
		}
		r.dispose()
		w.conn.unanswered.Add(-1)
		w.conn.srv.stats.keys[r.api.Key].unanswered.Add(-1)
	}
	clear(w.taken)
	clear(w.bufs)
	w.files = nil
	w.taken, w.encoded, w.unsent = w.taken[:0], false, nil
}

// encode gathers the taken answers, up to the first that closes the connection instead.
func (w *writer) encode() {
	w.bufs, w.size, w.stored, w.aborted, w.encoded = w.bufs[:0], 0, 0, nil, true
	for _, r := range w.taken {
		if r.aborted != nil {
			w.aborted = fmt.Errorf("%s: %w", r.api.Name, r.aborted)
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
		w.bufs = append(w.bufs, *r.head)
		w.bufs = append(w.bufs, r.rest...)
		w.files = append(w.files, r.files...)
		w.size += len(*r.head) + r.restSize
		w.stored += r.restSize
		if r.Throttle > 0 { // before the answer leaves, so that it holds for the next request
			w.conn.mute(r.Throttle)
		}
	}
	w.unsent = w.bufs
}

// write sends what is left of the taken answers.
func (w *writer) write() error {
	c := w.conn
	if !w.encoded {
		w.encode()
		if w.direct != nil && w.size > 0 && w.size <= writeStep && len(w.files) == 0 { // which mostly spares the deadline, and a switch of threads
			_, w.unsent = w.direct.TryWrite(w.unsent)
		}
	}
	if w.size > 0 && len(w.unsent) > 0 {
		now := time.Now()
		c.writing.Store(now.UnixNano())
		err := c.nc.SetWriteDeadline(now.Add(writeWait + time.Duration(w.size/writeRate)*time.Second))
		switch {
		case err != nil:
		case len(w.files) > 0:
			err = writeWithFiles(c, w.unsent, w.files)
		case len(w.unsent) == 1 || w.stored == 0 && w.size > writeStep:
			err = c.writeSteps(w.unsent)
		default:
			_, err = tlsconn.Write(c.stream, &w.unsent)
		}
		c.writing.Store(0)
		if err == nil && c.listener.TLS != nil {
			err = c.nc.SetWriteDeadline(time.Time{}) // TLS answers key updates by itself, at any time
		}
		if err != nil {
			return fmt.Errorf("responses of %d bytes: %w", w.size, err)
		}
	}
	w.count()
	return w.aborted
}

// count takes the answers that have left into the statistics.
func (w *writer) count() {
	for _, r := range w.taken {
		if r.aborted != nil {
			break
		}
		w.conn.srv.stats.count(r, w.conn.srv.o.Now())
	}
}

// writeSteps writes large answers so that it can be seen whether they are read.
func (c *conn) writeSteps(bufs net.Buffers) error {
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
