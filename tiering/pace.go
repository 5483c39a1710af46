package tiering

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"thermocline/wal/sleep"
)

const (
	// paceFloor is the slowest upload: a trickle of data is not worth a
	// connection held for minutes.
	paceFloor = 8 << 20
	// gatherPace times what the broker takes in may be read and written to merge data:
	// each byte is read and written up to three times, and some time is lost.
	gatherPace = 8
	// gatherFloor lets space come back on a quiet broker too: 1.3 TB of it a day.
	gatherFloor = 32 << 20
	// paceBurst is what may pass at once: a part of an upload.
	paceBurst = 1 << 20
	// rollBurst is the largest segment that is not held back when a roll waits for it:
	// writers may wait with it, and feel that more than so short a burst.
	rollBurst = 8 << 20
	// paceMemory is how long the measured rate looks back.
	paceMemory = 5 * time.Second
	// backlogWithin is the time in which what waits would be uploaded at least: the
	// measured rate is too low when a load has just begun or ended.
	backlogWithin = 3 * time.Second
	// Uploads mostly share the links with replication. For yieldFor after producers have waited for those, an
	// upload only keeps up with what comes in, and has yieldWithin for what waits.
	yieldFor    = 300 * time.Millisecond
	yieldFactor = 1.1
	yieldWithin = 30 * time.Second
	yieldFloor  = 512 << 10
	// rollFactor takes the place of yieldFactor while a roll waits, so that each of several in a row is much shorter than the last.
	rollFactor = 2.5
	// unhurriedRate is what one connection to a store carries, in bytes/s. Where it
	// carries less the backlog grows, and the rate with it.
	unhurriedRate = 64 << 20
	// An unhurried segment is built buildStep bytes at a time, some 100 µs of work, with
	// buildRest in between. At once, it would take a processor for tens of milliseconds,
	// and shards that fill at the same rate would take all of them together.
	buildStep = 512 << 10
	buildRest = 2 * time.Millisecond
)

// pace spreads an upload, so that it is no burst on a shared disk or network.
// The rate follows what comes in; an urgent seal is not held back.
type pace struct {
	mu      sync.Mutex
	factor  float64
	floor   float64 // of the rate, in bytes/s; 0: paceFloor
	pending Pending
	waived  bool    // for the segment at hand
	rate    float64 // bytes/s of ingest, smoothed
	total   int64   // bytes ever seen pending or tiered
	seen    time.Time
	next    time.Time // when the next byte may go

	// linkWaits is the highest Pending.LinkWaits, which came at waited.
	linkWaits uint64
	waited    time.Time
	rolls     atomic.Int32 // that wait
}

// observe tells how many bytes have come in all, and what waits.
func (p *pace) observe(now time.Time, total int64, pending Pending) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pending = pending
	if pending.LinkWaits > p.linkWaits {
		p.linkWaits, p.waited = pending.LinkWaits, now
	}
	if !p.seen.IsZero() {
		d := now.Sub(p.seen)
		if d <= 0 {
			return
		}
		w := min(1, float64(d)/float64(paceMemory))
		p.rate += w * (float64(max(0, total-p.total))/d.Seconds() - p.rate)
	}
	p.total, p.seen = total, now
}

// waive says whether everything may go at once from now on.
func (p *pace) waive(waived bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waived = waived
}

// limit is the rate in bytes/s, if anything is held to one. The caller has mu.
func (p *pace) limit() (rate float64, held bool) {
	held = p.factor >= 0 && !p.pending.Urgent
	backlog := float64(p.pending.Bytes)

	if p.linkWaits == 0 || p.seen.Sub(p.waited) >= yieldFor {
		return max(p.factor*p.rate, backlog/backlogWithin.Seconds(), cmp.Or(p.floor, paceFloor)), held && !p.waived
	}

	factor := yieldFactor
	if p.rolls.Load() > 0 {
		factor = rollFactor
	}
	return max(factor*p.rate, backlog/yieldWithin.Seconds(), yieldFloor), held
}

// unhurried tells whether there is time to do things in the way that disturbs least.
func (p *pace) unhurried() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	rate, held := p.limit()
	return held && rate <= unhurriedRate
}

// delay takes n bytes and returns how long to wait before they go.
func (p *pace) delay(now time.Time, n int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	rate, held := p.limit()
	if !held {
		p.next = time.Time{}
		return 0
	}
	if earliest := now.Add(-time.Duration(float64(paceBurst) / rate * float64(time.Second))); p.next.Before(earliest) {
		p.next = earliest
	}
	d := p.next.Sub(now)
	p.next = p.next.Add(time.Duration(float64(n) / rate * float64(time.Second)))
	return d
}

// wait returns when n more bytes may go, or with why ctx has ended.
func (p *pace) wait(ctx context.Context, now time.Time, n int) error {
	if d := p.delay(now, n); d > 0 && !sleep.For(ctx, d) {
		return context.Cause(ctx)
	}
	return nil
}

// building returns what the builder of one segment calls with the bytes that it has worked on.
func (p *pace) building(ctx context.Context) func(n int) {
	done := 0
	return func(n int) {
		if done += n; done >= buildStep {
			done = 0
			if p.unhurried() {
				sleep.For(ctx, buildRest)
			}
		}
	}
}
