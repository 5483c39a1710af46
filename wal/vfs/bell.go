package vfs

import "time"

// Bell wakes the one goroutine that owns a file system's writes. A ring is kept until the next Wait.
type Bell struct {
	rung  chan struct{} // has room for one
	timer *time.Timer
	// polled, if not nil, is used in place of both.
	polled *polledBell
}

// NewBell returns a bell for the writer of fs, who must close it.
func NewBell(fs FS) *Bell {
	if _, real := fs.(osFS); real {
		if polled := newPolledBell(); polled != nil {
			return &Bell{polled: polled}
		}
	}
	return &Bell{rung: make(chan struct{}, 1), timer: time.NewTimer(0)}
}

// Ring never blocks. Any goroutine may call it, also after Close.
func (b *Bell) Ring() {
	if b.polled != nil {
		b.polled.ring()
		return
	}
	select {
	case b.rung <- struct{}{}:
	default:
	}
}

// Wait returns true at a ring, and false at the deadline, unless that is zero.
func (b *Bell) Wait(deadline time.Time) bool {
	if b.polled != nil {
		return b.polled.wait(deadline)
	}
	if b.timer.Stop(); !deadline.IsZero() {
		b.timer.Reset(time.Until(deadline))
	}
	select {
	case <-b.rung:
		return true
	case <-b.timer.C:
		return false
	}
}

// Close is called after the last Wait.
func (b *Bell) Close() {
	if b.polled != nil {
		b.polled.close()
	}
}
