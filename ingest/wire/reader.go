package wire

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"thermocline/wal/nonblock"
)

// reader takes requests off a connection. It goes on while earlier ones are being
// worked on.
type reader struct {
	*conn
	in *bufio.Reader
	// charged: a request of this connection has counted against request_percentage.
	charged bool
}

func newReader(c *conn) *reader {
	return &reader{conn: c, in: bufio.NewReaderSize(nonblock.NewReader(c.stream), connBuffer)}
}

// loop reads and dispatches requests until the connection ends.
func (c *reader) loop() {
	defer c.pipeline.close()
	defer c.discardUnread()
	if err := c.greet(); err != nil {
		c.fail(err)
		return
	}
	for {
		r, err := c.next()
		if err != nil {
			c.fail(err)
			return
		}
		c.unanswered.Add(1)
		if !c.push(c.ctx, r) {
			r.frame.release()
			return
		}
		c.srv.stats.keys[r.api.Key].unanswered.Add(1)
		c.handle(r)
		r.frame.release()
	}
}

// next reads one request, within every bound.
func (c *reader) next() (*Request, error) {
	switch {
	case c.login.refused != nil:
		return nil, c.login.refused
	case c.login.bare:
		return c.nextBare()
	}
	size, key, version, err := c.readPrefix()
	if err != nil {
		return nil, err
	}
	if err := c.admit(size, key); err != nil {
		return nil, err
	}
	if err := c.pause(); err != nil {
		return nil, err
	}
	a := c.srv.table.find(key)
	if a == nil {
		return nil, fmt.Errorf("request: API key %d is not known", key)
	}
	r := newRequest(Sender{Principal: c.login.principal, conn: c.conn, api: a}, version, size)
	if a.Key != apiVersionsKey && (version < a.Served || version > a.Max) {
		return nil, fmt.Errorf("request: %s version %d, expected %d to %d", a.Name, version, a.Served, a.Max)
	}
	if most := max(maxSmallFrame, c.srv.o.RequestMemory/4/decodeFactor); !a.Records && int64(size) > most {
		return nil, fmt.Errorf("request: %s of %d bytes, expected at most %d (a 64th of queued.max.request.bytes)", a.Name, size, most)
	}
	if r.frame, err = c.readBody(size, key, version); err != nil {
		return nil, err
	}
	if err := r.parse(); err != nil {
		r.frame.release()
		return nil, fmt.Errorf("request: %s version %d: %w", a.Name, version, err)
	}
	if err := c.inheritDebt(r); err != nil {
		r.frame.release()
		return nil, err
	}
	return r, nil
}

// pause waits while the connection is muted or has too many answers to send.
func (c *reader) pause() error {
	if until := c.muted.Load(); until != 0 {
		if d := time.Duration(until) - time.Since(c.opened); d > 0 {
			t := time.NewTimer(d)
			defer t.Stop()
			select {
			case <-t.C:
			case <-c.ctx.Done():
				return c.ctx.Err()
			}
		}
	}
	return c.finished.wait(c.ctx)
}

// readPrefix waits for the next request and reads size, key and version.
func (c *reader) readPrefix() (size int, key, version int16, err error) {
	var b [8]byte
	if c.in.Buffered() < len(b) {
		if err := c.awaitRequest(); err != nil {
			return 0, 0, 0, err
		}
	}
	// The size is judged by itself: what is no request need not be waited for.
	if _, err := io.ReadFull(c.in, b[:4]); err != nil {
		return 0, 0, 0, fmt.Errorf("request size: %w", err)
	}
	size = int(int32(binary.BigEndian.Uint32(b[:])))
	if most := c.srv.o.MaxRequestBytes; size < minFrame || size > most {
		if b[0] == 0x16 && b[1] == 3 { // a TLS record of the handshake
			return 0, 0, 0, fmt.Errorf("request size: the client speaks TLS, and listener %s does not: see its security.protocol", c.listener.Name)
		}
		return 0, 0, 0, fmt.Errorf("request size: expected %d to %d, found %d", minFrame, most, size)
	}
	if _, err := io.ReadFull(c.in, b[4:]); err != nil {
		return 0, 0, 0, fmt.Errorf("request prefix: %w", err)
	}
	return size, int16(binary.BigEndian.Uint16(b[4:])), int16(binary.BigEndian.Uint16(b[6:])), nil
}

// awaitRequest waits for the first byte of a request for at most the idle
// time, counted anew while earlier requests are unanswered; then the rest of
// the prefix has frameWait.
func (c *reader) awaitRequest() error {
	for {
		if err := c.deadline(c.srv.o.MaxIdle); err != nil {
			return err
		}
		_, err := c.in.Peek(1)
		if err == nil {
			return c.deadline(frameWait)
		}
		var ne net.Error
		if !errors.As(err, &ne) || !ne.Timeout() {
			return err
		}
		if c.ctx.Err() != nil {
			return c.ctx.Err()
		}
		if c.unanswered.Load() == 0 {
			return errIdle
		}
	}
}

// deadline bounds the next reads; a connection that is being closed keeps its
// deadline in the past.
func (c *reader) deadline(d time.Duration) error {
	if err := c.nc.SetReadDeadline(time.Now().Add(d)); err != nil {
		return err
	}
	return c.ctx.Err()
}

// frame is one request's bytes, lent from the pool. They, and what was decoded
// from them, are charged until the last holder releases it.
type frame struct {
	srv           *Server
	buf           *[]byte
	body, decoded charge
	borrowed      charge // what decoding takes beyond its part
	refs          atomic.Int32
}

func (s *Server) newFrame(size int) *frame {
	f := &frame{srv: s, buf: s.Buffers.Get(size)}
	f.refs.Store(1)
	return f
}

func (f *frame) hold() { f.refs.Add(1) }

func (f *frame) release() {
	if n := f.refs.Add(-1); n == 0 {
		f.srv.Buffers.Put(f.buf)
		f.body.release()
		f.borrowed.release()
		f.decoded.release()
		f.buf = nil
	}
}

// readBody reads the frame into a pooled buffer, which begins with key and
// version as the frame does. Nothing is charged for a request that does not
// come: its first bytes wait in the connection's own buffer.
func (c *reader) readBody(size int, key, version int16) (*frame, error) {
	if c.login.stranger() {
		return c.readUncharged(size, byte(key>>8), byte(key), byte(version>>8), byte(version))
	}
	memory := &c.srv.requests
	if first := min(size-4, connBuffer); c.in.Buffered() < first {
		if err := c.deadline(frameWait); err != nil {
			return nil, err
		}
		if _, err := c.in.Peek(first); err != nil {
			return nil, fmt.Errorf("request body of %d bytes: %w", size, err)
		}
	}
	body, err := memory.bodies.take(c.ctx, size <= smallRequest, int64(size))
	if err != nil {
		return nil, err
	}
	f := c.srv.newFrame(size)
	f.body = body
	b := *f.buf
	binary.BigEndian.PutUint16(b, uint16(key))
	binary.BigEndian.PutUint16(b[2:], uint16(version))
	if err := c.fill(b[4:], body.from); err != nil {
		f.release()
		return nil, fmt.Errorf("request body of %d bytes: %w", size, err)
	}
	return f, nil
}

// fill reads the rest of a frame. It may take its time, but not while others
// wait for the memory that it holds.
func (c *reader) fill(b []byte, held *budget) error {
	if c.in.Buffered() >= len(b) {
		_, err := io.ReadFull(c.in, b)
		return err
	}
	began := time.Now()
	for n := 0; ; {
		if err := c.deadline(frameLook); err != nil {
			return err
		}
		got, err := io.ReadFull(c.in, b[n:])
		n += got
		var ne net.Error
		if err == nil || !errors.As(err, &ne) || !ne.Timeout() {
			return err
		}
		spent := time.Since(began)
		if spent > frameWait+time.Duration(len(b)/frameRate)*time.Second {
			return fmt.Errorf("%d bytes came in %v: %w", n, spent.Round(time.Second), err)
		}
		if held.short() && spent > pressedWait+time.Duration(len(b)/pressedRate)*time.Second {
			return fmt.Errorf("%d bytes came in %v, and other requests wait for the memory: %w", n, spent.Round(time.Second), err)
		}
	}
}
