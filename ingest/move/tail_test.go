package move

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/wal/sleep"
)

// fullLink is a shard whose uploads are speed times as fast as its producers, and take least at least.
type fullLink struct {
	Shard
	speed float64
	least time.Duration
	// tail is for how long the producers have written what is not sealed.
	tail time.Duration
	held *atomic.Bool
}

func (l *fullLink) next() time.Duration { return l.least + time.Duration(float64(l.tail)/l.speed) }

// Seal is twice as fast while the producers are held.
func (l *fullLink) Seal(ctx context.Context) error {
	const step = 10 * time.Millisecond

	left := l.next()
	for l.tail = 0; left > 0 && sleep.For(ctx, step); left -= step {
		if l.held.Load() {
			left -= step
		} else {
			l.tail += step
		}
	}
	return ctx.Err()
}

func TestSealsBeforeAFreezeShortenIt(t *testing.T) {
	for name, c := range map[string]struct {
		link fullLink
		// within bounds the time to the freeze, and frozen the seal for which producers wait.
		within, frozen time.Duration
		holds          bool
	}{
		"a free link":        {fullLink{speed: 50}, time.Second, 10 * time.Millisecond, false},
		"a nearly full link": {fullLink{speed: 2.5}, 21 * time.Second, 100 * time.Millisecond, false},
		"a full link":        {fullLink{speed: 1.6}, 50 * time.Second, time.Second, false},
		"a distant store":    {fullLink{speed: 50, least: 500 * time.Millisecond}, 3 * time.Second, 600 * time.Millisecond, false},
		"no room at all":     {fullLink{speed: 1}, 90 * time.Second, time.Second, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			link, began := c.link, time.Now()
			link.tail, link.held = 30*time.Second, new(atomic.Bool)

			m := &Mover{Options: Options{Shard: &link, Now: time.Now, Stats: &Stats{}}}
			m.Pause = func() func() {
				link.held.Store(true)
				return func() { link.held.Store(false) }
			}
			if err := m.shortenTail(t.Context()); err != nil {
				t.Fatal(err)
			}

			if held := m.Stats.FrozenNanos.Load() > 0; held != c.holds || link.held.Load() {
				t.Errorf("%s: expected holds: %v, found %v, and one that lasts: %v", name, c.holds, held, link.held.Load())
			}
			if took := time.Since(began); took > c.within || link.next() > c.frozen {
				t.Errorf("%s: expected a freeze of up to %v within %v, found one of %v after %v", name, c.frozen, c.within, link.next(), took)
			}
		})
	}
}
