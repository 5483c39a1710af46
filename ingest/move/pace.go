package move

import (
	"sync"
	"time"
)

// pauseMax bounds the pause after a move, so that a slow store does not put balancing off for ever.
const pauseMax = time.Minute

// Pace gives the shards of one broker their turns. A connection's answers leave in order, so a
// frozen partition delays all that its producers send to this broker: the share of its time that
// anything is frozen bounds the share of records that are late. Brokers need not agree on anything
// for that, so that a large cluster balances as soon as a small one. Any goroutine may use it.
type Pace struct {
	// Share is that share of the time, above 0 and up to 1; nil is 1.
	Share func() float64

	mu    sync.Mutex
	taken bool
	// The last freeze that producers may have felt lasted for frozen, until ended.
	frozen time.Duration
	ended  time.Time
}

// take gives the turn, if it has come.
func (p *Pace) take(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.taken || p.Share != nil && now.Sub(p.ended) < min(time.Duration(float64(p.frozen)*(1/p.Share()-1)), pauseMax) {
		return false
	}
	p.taken = true
	return true
}

// release ends a turn in which producers have waited for so long.
func (p *Pace) release(now time.Time, frozen time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.taken, p.frozen, p.ended = false, frozen, now
}
