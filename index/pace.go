package index

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Pace is how fast cold work may go on while others need the machine, in bytes a
// second; 0: as fast as it can. Each kind of work measures itself against it by a Meter.
type Pace struct {
	atomic.Int64
	// Backfilled counts the bytes that the cache on the disk has asked the store for. Whoever sets
	// the pace must count them as cold work, since no fetch shows them.
	Backfilled atomic.Int64
}

// Meter is the work of one kind, in bytes: what was done is paid for as time goes by,
// and what would come next waits until it is.
type Meter struct {
	Pace *Pace
	// Of a rate that went unused, the bytes of CreditTime are kept for later work, or CreditBytes if that is more.
	CreditTime  time.Duration
	CreditBytes int64

	mu   sync.Mutex
	owed int64     // a credit is negative
	at   time.Time // when owed was true
}

// Spend notes that n bytes are being worked on; a negative n, that it was less than said.
func (m *Meter) Spend(n int64) {
	if rate := m.Pace.Load(); rate > 0 {
		m.mu.Lock()
		m.settle(rate)
		m.add(n, rate)
		m.mu.Unlock()
	}
}

// Due is how long the next piece of work has to wait.
func (m *Meter) Due() time.Duration {
	rate := m.Pace.Load()
	if rate <= 0 {
		return 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.settle(rate)
	return time.Duration(float64(max(m.owed, 0)) / float64(rate) * float64(time.Second))
}

// Credit returns how many bytes could be spent without a wait afterwards.
func (m *Meter) Credit() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.settle(m.Pace.Load())
	return max(-m.owed, 0)
}

func (m *Meter) settle(rate int64) {
	now := time.Now()
	if paid := int64(min(now.Sub(m.at), time.Minute).Seconds() * float64(rate)); paid > 0 {
		m.add(-paid, rate)
		m.at = now
	}
}

func (m *Meter) add(n, rate int64) {
	maxCredit := max(int64(float64(rate)*m.CreditTime.Seconds()), m.CreditBytes)
	m.owed = max(m.owed+n, -maxCredit)
}

// dueLook is how often one who waits sees whether the pace has changed.
const dueLook = 250 * time.Millisecond

// wait returns once the next piece of work may begin; false when ctx has ended.
func (m *Meter) wait(ctx context.Context) bool {
	for {
		due := m.Due()
		if due <= 0 {
			return ctx.Err() == nil
		}
		t := time.NewTimer(min(due, dueLook))
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return false
		}
	}
}
