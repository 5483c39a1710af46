package index

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

// link is the way to the store: it brings a range of an object, verified, on a bounded
// number of connections, and knows how long that should take.
type link struct {
	*scope
	store   object.Store
	conns   *turns
	hanging hangingObjects
	speed   speed // of one connection
	tails   tails // of the delays of GETs
	// hasLongTurn is set while a GET finds out whether the store is only late.
	hasLongTurn atomic.Bool
	// room has the memory for what is asked for twice.
	room interface {
		borrow(n int) bool
		giveBack(n int)
	}
}

// errImpassable ends a shared GET, so that its pieces are fetched singly.
var errImpassable = errors.New("the store sends nothing from one place on")

// ofAnyPiece tells that the cause of a span's error may lie in just one of its pieces.
func ofAnyPiece(err error) bool { return damaged(err) || errors.Is(err, errImpassable) }

// get reads a span of bytes of an object, verified by check.
func (l *link) get(ctx context.Context, key string, at int64, p []byte, check func([]byte) error) error {
	return l.getOn(ctx, &connection{of: l.conns}, key, at, p, false, check)
}

// dataConnection is a claim that queues with the GETs of data.
func (l *link) dataConnection() *connection { return &connection{of: l.conns, data: true} }

// connect waits for a connection, for LoadTimeout at the most.
func (l *link) connect(ctx context.Context, conn *connection) error {
	ctx, cancel := context.WithTimeout(ctx, l.o.LoadTimeout)
	defer cancel()
	return conn.take(ctx)
}

// getOn is get on a connection that may be held already, and is given back. It
// repeats what may succeed: an unavailable store until nothing has come for
// LoadTimeout, damaged bytes a few times. What has come stays, and the next attempt
// goes on behind it. If the bytes are shared by several pieces, it does not insist on a place
// that the store cannot get past.
func (l *link) getOn(ctx context.Context, conn *connection, key string, at int64, p []byte, shared bool, check func([]byte) error) error {
	defer conn.leave()
	if err := l.connect(ctx, conn); err != nil {
		return l.fail(key, at, p, err)
	}
	full := format.ObjectKey(l.o.Cluster, key)
	got, joined, keep := 0, false, true
	last, fruitless, hung := time.Now(), 0, false
	for attempt, damaged := 0, 0; ; attempt++ {
		leave, err := l.awaitTry(ctx, conn, key)
		if err != nil {
			return l.fail(key, at, p, errors.Join(err, object.ErrUnavailable))
		}
		n, err := l.attempt(ctx, full, at+int64(got), p[got:], hung)
		if hung = n == 0 && errors.Is(err, errTurn); hung {
			l.hanging.hung(key, l.o.LoadTimeout)
		} else if ctx.Err() == nil {
			l.hanging.responded(key)
		}
		leave()
		if err == nil {
			conn.leave() // the next GET does not wait for checksums
			if err = check(p); err == nil {
				l.count.gets.Add(1)
				l.count.getBytes.Add(int64(len(p)))
				return nil
			}
			if joined { // before the object is blamed, it is read in one go
				got, joined, keep = 0, false, false
				continue
			}
			got = 0
		}
		if errors.Is(err, errTurn) {
			conn.yield()
		}
		l.count.failures.Add(1)
		switch {
		case ctx.Err() != nil:
			return l.fail(key, at, p, errors.Join(context.Cause(ctx), err))
		case errors.Is(err, format.ErrCorrupt) || errors.Is(err, object.ErrCorrupt):
			if damaged++; damaged == corruptAttempts {
				return l.fail(key, at, p, err)
			}
		case !errors.Is(err, object.ErrUnavailable):
			return l.fail(key, at, p, err)
		case n > 0:
			last, fruitless = time.Now(), 0
			if keep {
				got, joined = got+n, true
			}
			continue
		case time.Since(last) >= l.o.LoadTimeout:
			return l.fail(key, at, p, err)
		case shared && got > 0:
			if fruitless++; fruitless == corruptAttempts {
				return l.fail(key, at, p, errors.Join(errImpassable, err))
			}
		}
		if !errors.Is(err, errTurn) && !l.wait(ctx, attempt) {
			return l.fail(key, at, p, errors.Join(context.Cause(ctx), err))
		}
	}
}

// awaitTry waits for a connection, and for the turn among the GETs of an object that hangs.
func (l *link) awaitTry(ctx context.Context, conn *connection, key string) (leave func(), err error) {
	if err := conn.take(ctx); err != nil {
		return nil, err
	}

	if leave, err = l.hanging.enter(ctx, key, conn); err != nil {
		leave()
	}
	return leave, err
}

// attempt makes one GET, which others wait for no longer than its turn. hung tells that the try before has brought nothing.
func (l *link) attempt(ctx context.Context, full string, at int64, p []byte, hung bool) (int, error) {
	// Without a long turn, no GET of a store that begins late would ever end. With many, objects that hang would take all connections.
	turn := l.speed.should(len(p))
	if hung && l.hasLongTurn.CompareAndSwap(false, true) {
		defer l.hasLongTurn.Store(false)
		turn *= longTurn
	}

	ctx, cancel := context.WithTimeout(ctx, l.speed.allows(len(p), l.o.AttemptTimeout))
	defer cancel()
	ctx, end := l.conns.turn(ctx, turn)
	defer end()
	start := time.Now()
	n, err := l.getRange(ctx, full, at, p)
	if err != nil && context.Cause(ctx) == errTurn {
		err = errors.Join(errTurn, err)
	}
	if errors.Is(err, object.ErrRange) || err == nil && n < len(p) {
		return 0, fmt.Errorf("expected %d bytes, found %d: the object is shorter than its row says: %w", len(p), n, format.ErrCorrupt)
	}
	l.speed.saw(n, time.Since(start), err != nil)
	return min(n, len(p)-1), err
}

func isUnavailable(err error) bool { return errors.Is(err, object.ErrUnavailable) }

// wait sleeps for a backoff with jitter; false when ctx has ended.
func (l *link) wait(ctx context.Context, attempt int) bool {
	return sleep.For(ctx, sleep.Backoff{Min: l.o.BackoffMin, Max: l.o.BackoffMax}.Jittered(attempt))
}
