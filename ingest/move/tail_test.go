package move

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/wal/sleep"
)

// fullLink is a shard whose uploads are no faster than its producers, but three times as fast while those are held.
type fullLink struct {
	Shard
	// tail is in seconds of the producers' records.
	tail  float64
	held  atomic.Bool
	hangs bool
	// sealed is when the last seal has ended.
	sealed time.Time
}

func (l *fullLink) Seal(ctx context.Context) error {
	const step = 100 * time.Millisecond

	sealing := l.tail
	for l.tail = 0; (sealing > 0 || l.hangs) && sleep.For(ctx, step); {
		if l.held.Load() {
			sealing -= 3 * step.Seconds()
		} else {
			sealing -= step.Seconds()
			l.tail += step.Seconds()
		}
	}
	l.sealed = time.Now()
	return ctx.Err()
}

func TestOnlyOverloadedProducersAreHeldForASeal(t *testing.T) {
	for name, c := range map[string]struct {
		tail  float64
		delay time.Duration
		hangs bool
		// earlier is how long producers have waited before the move. If they are gone, no more requests come.
		earlier time.Duration
		gone    bool
		// within bounds the time to the freeze, and held the time for which producers wait.
		within, held time.Duration
	}{
		"a full link":         {tail: 30, delay: time.Second, within: 20 * time.Second, held: 15 * time.Second},
		"a short tail":        {tail: 0.5, delay: time.Second, within: 2 * time.Second},
		"quick producers":     {tail: 10, delay: time.Millisecond, within: 2 * time.Minute},
		"a nearly full link":  {tail: 10, delay: 500 * time.Millisecond, within: 2 * time.Minute},
		"an earlier overload": {tail: 10, delay: time.Millisecond, earlier: time.Hour, within: 2 * time.Minute},
		"no producers":        {tail: 10, gone: true, within: 2 * time.Minute},
		"a store that hangs":  {tail: 1, delay: time.Second, hangs: true, within: stepMax, held: holdsMax * holdFor},
	} {
		synctest.Test(t, func(t *testing.T) {
			link := &fullLink{tail: c.tail, hangs: c.hangs}
			began := time.Now()

			m := &Mover{Options: Options{Shard: link, Pace: &Pace{}, Stats: &Stats{}, Now: time.Now}}
			m.Pace.WatchProducers(func() (int64, time.Duration) {
				if c.gone {
					return 0, 0
				}
				requests := time.Since(began) / time.Second
				return int64(requests), c.earlier + requests*c.delay
			})
			var resumed time.Time
			m.Pause = func() func() {
				if time.Since(resumed) < serveFor {
					t.Errorf("%s: producers were served for only %v", name, time.Since(resumed))
				}
				link.held.Store(true)
				since := time.Now()
				return func() {
					resumed = time.Now()
					if link.held.Store(false); time.Since(since) > holdFor {
						t.Errorf("%s: producers were held for %v at once", name, time.Since(since))
					}
				}
			}

			ctx, cancel := context.WithTimeout(t.Context(), stepMax)
			defer cancel()
			if err := m.shortenTail(ctx); (err != nil) != c.hangs || link.held.Load() {
				t.Errorf("%s: found the error %v, and producers that are still held: %v", name, err, link.held.Load())
			}
			if late := time.Since(link.sealed); late > 0 {
				t.Errorf("%s: the freeze has waited for %v after the last seal", name, late)
			}

			held := time.Duration(m.Stats.FrozenNanos.Load())
			if took := time.Since(began); took > c.within || held > c.held || held < c.held/2 {
				t.Errorf("%s: expected to end within %v and hold producers for up to %v, found %v and %v", name, c.within, c.held, took, held)
			}
		})
	}
}
