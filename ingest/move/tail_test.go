package move

import (
	"context"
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
}

func (l *fullLink) next() time.Duration { return l.least + time.Duration(float64(l.tail)/l.speed) }

func (l *fullLink) Seal(ctx context.Context) error {
	l.tail = l.next()
	sleep.For(ctx, l.tail)
	return ctx.Err()
}

func TestSealsBeforeAFreezeShortenIt(t *testing.T) {
	for name, c := range map[string]struct {
		link fullLink
		// within bounds the time to the freeze, and frozen the seal for which producers wait.
		within, frozen time.Duration
	}{
		"a free link":        {fullLink{speed: 50}, time.Second, 10 * time.Millisecond},
		"a nearly full link": {fullLink{speed: 2.5}, 21 * time.Second, 100 * time.Millisecond},
		"a full link":        {fullLink{speed: 1.6}, 50 * time.Second, time.Second},
		"a distant store":    {fullLink{speed: 50, least: 500 * time.Millisecond}, 3 * time.Second, 600 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			link, began := c.link, time.Now()
			link.tail = 30 * time.Second

			m := &Mover{Options: Options{Shard: &link, Now: time.Now}}
			if err := m.shortenTail(t.Context()); err != nil {
				t.Fatal(err)
			}

			if took := time.Since(began); took > c.within || link.next() > c.frozen {
				t.Errorf("%s: expected a freeze of up to %v within %v, found one of %v after %v", name, c.frozen, c.within, link.next(), took)
			}
		})
	}
}
