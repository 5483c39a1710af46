package index

import (
	"sync/atomic"
	"time"
)

// speed is what one connection has lately brought, in bytes a second; 0: not
// known. Many readers may share a link that is slower than all of their GETs
// together: those then become smaller and get more time, and none is cut off
// while bytes come.
type speed struct {
	atomic.Int64
	// took is how long whole GETs have lately taken, in nanoseconds. A store may be slow to begin, and then fast.
	took atomic.Int64
}

const (
	// speedBytes is the least that says something of the speed rather than of the
	// delay, unless it was cut off after a long time.
	speedBytes = 512 << 10
	// speedShare is the part that a new measurement has.
	speedShare = 4
	// getWithin is what a GET should take at the most.
	getWithin = 2 * time.Second
	// getsMost is into how many GETs a window is cut at the most.
	getsMost = 4
	// getPatience times what it should take at this speed is what a GET may take,
	// up to attemptMost times AttemptTimeout.
	getPatience = 4
	attemptMost = 10
	// longTurn times its usual turn is what one GET at a time gets, after a try that has brought nothing.
	longTurn = 4
)

// saw notes n bytes that took d; cut: there would have been more.
func (s *speed) saw(n int, d time.Duration, cut bool) {
	if !cut {
		s.took.Add((int64(d) - s.took.Load()) / speedShare)
	}

	// A response that breaks off at once says nothing of the link. It would extend the deadline of later GETs to minutes.
	trickled := cut && d >= getWithin
	if n < speedBytes && !trickled || n <= 0 || d <= 0 {
		return
	}
	now := int64(float64(n) / d.Seconds())
	if old := s.Load(); old > 0 {
		now = old + (now-old)/speedShare
	}
	s.Store(max(now, 1)) // of two at the same time one may be lost
}

// allows is how long a GET of n bytes may take.
func (s *speed) allows(n int, least time.Duration) time.Duration {
	now := s.Load()
	if now == 0 {
		return least
	}
	return min(max(least, time.Duration(float64(n)/float64(now)*getPatience*float64(time.Second))), attemptMost*least)
}

// should is how long a GET of n bytes takes if all is well.
func (s *speed) should(n int) time.Duration {
	least := max(getWithin, 2*time.Duration(s.took.Load()))
	if now := s.Load(); now > 0 {
		return max(least, time.Duration(2*float64(n)/float64(now)*float64(time.Second)))
	}
	return least
}

// getSize is the size of GETs that do not take long.
func (s *speed) getSize() int64 {
	if now := s.Load(); now > 0 {
		return max(min(getUsual, int64(getWithin.Seconds()*float64(now))), firstReadAhead)
	}
	return getUsual
}
