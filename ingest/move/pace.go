package move

import (
	"sync"
	"time"
)

// pauseMax bounds the pause after a move, so that a slow store does not put balancing off for ever.
const pauseMax = time.Minute

const (
	// overloadDelay is the producers' mean delay from which on a pause spares them nothing.
	overloadDelay = 200 * time.Millisecond
	// overloadWindow is the time over which that mean is taken.
	overloadWindow = 2 * time.Second
)

// Pace gives the shards of one broker their turns. A connection's answers leave in order, so a
// frozen partition delays all that its producers send to this broker: the share of its time that
// anything is frozen bounds the share of records that are late. Brokers need not agree on anything
// for that, so that a large cluster balances as soon as a small one. Any goroutine may use it.
//
// An overloaded broker does not pause: its records are late anyway, and only the moves end that.
type Pace struct {
	// Share is that share of the time, above 0 and up to 1; nil is 1.
	Share func() float64

	mu    sync.Mutex
	taken bool
	// The last freeze that producers may have felt lasted for frozen, until ended.
	frozen time.Duration
	ended  time.Time
	// produced may be nil; window is its reading at the start of the present overloadWindow.
	produced func() (requests int64, waited time.Duration)
	window   reading
}

// reading is how many requests of producers had been answered at a time, and their delays in sum.
type reading struct {
	at       time.Time
	requests int64
	waited   time.Duration
}

// WatchProducers gives p the broker's counters of produce requests, by which it notices an overload.
func (p *Pace) WatchProducers(produced func() (requests int64, waited time.Duration)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.produced = produced
}

// take gives the turn, if it has come.
func (p *Pace) take(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.taken || p.pauses(now) && !p.overloaded(now) {
		return false
	}
	p.taken = true
	return true
}

func (p *Pace) pauses(now time.Time) bool {
	return p.Share != nil && now.Sub(p.ended) < min(time.Duration(float64(p.frozen)*(1/p.Share()-1)), pauseMax)
}

// overloaded is true at the end of a window in which producers have waited long without a freeze.
func (p *Pace) overloaded(now time.Time) bool {
	// What the last freeze has held up is answered within a window, and must not count.
	if p.produced == nil || now.Sub(p.ended) < overloadWindow || now.Sub(p.window.at) < overloadWindow {
		return false
	}

	before := p.window
	p.window.at = now
	p.window.requests, p.window.waited = p.produced()
	return before.at.After(p.ended) && p.window.overloadedSince(before, overloadDelay)
}

// read returns the zero reading if producers are not watched.
func (p *Pace) read() (r reading) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.produced != nil {
		r.requests, r.waited = p.produced()
	}
	return r
}

func (r reading) overloadedSince(before reading, delay time.Duration) bool {
	requests := r.requests - before.requests
	return requests > 0 && r.waited-before.waited >= time.Duration(requests)*delay
}

// release ends a turn in which producers have waited for so long.
func (p *Pace) release(now time.Time, frozen time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.taken, p.frozen, p.ended = false, frozen, now
}
