package vfs

import (
	"sync/atomic"
	"time"
)

const (
	// lateWake is a wake-up for which the poller was not looked at, as happens while long computations occupy
	// all processors. A channel wakes its goroutine at once even then, and takes over for channelFor.
	lateWake   = 5 * time.Millisecond
	channelFor = time.Second
)

// The states of a Bell.
const (
	bellSilent int32 = iota
	bellRung
	bellAwaitedInPoller
	bellAwaitedOnChannel
)

// Bell wakes the one goroutine that owns a file system's writes. A ring is kept until the next Wait.
type Bell struct {
	state atomic.Int32
	rung  chan struct{} // has room for one
	timer *time.Timer

	// event is nil unless the bell can be awaited in the network poller (poll_linux.go).
	event *event
	// heard is the bound form of awaitInPoller, so that a wait allocates nothing.
	heard func(fd uintptr) bool
	// rungAt is when the event was signalled last, and pollFrom when it may be awaited again, both since made.
	made     time.Time
	rungAt   atomic.Int64
	pollFrom time.Duration
}

// NewBell returns a bell for the writer of fs, who must close it.
func NewBell(fs FS) *Bell {
	b := &Bell{rung: make(chan struct{}, 1), timer: time.NewTimer(0), made: time.Now()}
	if _, onDisk := fs.(osFS); onDisk {
		b.event = newEvent()
		b.heard = b.awaitInPoller
	}
	return b
}

// Ring never blocks. Any goroutine may call it, also after Close.
func (b *Bell) Ring() {
	switch b.state.Swap(bellRung) {
	case bellAwaitedInPoller:
		b.rungAt.Store(int64(time.Since(b.made)))
		b.event.signal()
	case bellAwaitedOnChannel:
		select {
		case b.rung <- struct{}{}:
		default:
		}
	}
}

// Wait returns true at a ring, and false at the deadline, unless that is zero.
func (b *Bell) Wait(deadline time.Time) bool {
	switch began := time.Since(b.made); {
	case b.state.Load() == bellRung:
	case b.event != nil && began >= b.pollFrom:
		b.event.await(deadline, b.heard)

		now := time.Since(b.made)
		rungAt := time.Duration(b.rungAt.Load())
		if rungAt > began && now-rungAt > lateWake {
			b.pollFrom = now + channelFor
		}
	case b.state.CompareAndSwap(bellSilent, bellAwaitedOnChannel):
		b.awaitOnChannel(deadline)
	}
	return b.state.Swap(bellSilent) == bellRung
}

// awaitInPoller tells whether the bell has rung. If not, the next ring signals the event.
func (b *Bell) awaitInPoller(uintptr) bool {
	b.state.CompareAndSwap(bellSilent, bellAwaitedInPoller)
	return b.state.Load() == bellRung
}

func (b *Bell) awaitOnChannel(deadline time.Time) {
	b.timer.Stop()
	if !deadline.IsZero() {
		b.timer.Reset(time.Until(deadline))
	}
	for b.state.Load() != bellRung { // The channel may hold a ring that an earlier wait has reported.
		select {
		case <-b.rung:
		case <-b.timer.C:
			return
		}
	}
}

// Close is called after the last Wait.
func (b *Bell) Close() {
	if b.event != nil {
		b.event.close()
	}
}
