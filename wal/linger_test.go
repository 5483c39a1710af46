package wal

import (
	"testing"
	"time"
)

func TestLinger(t *testing.T) {
	const quick, most = 300 * time.Microsecond, 2 * time.Millisecond
	for name, c := range map[string]struct {
		most, took time.Duration
		appends    int
		bytes      int64
		least, max time.Duration
	}{
		"many writers":            {most, quick, 3, 1000, 3 * quick, 4 * quick},
		"a disk of a millisecond": {most, time.Millisecond, 3, 1000, time.Millisecond, time.Millisecond},
		"one writer":              {most, quick, 1, 1000, 0, 0},
		"a large group":           {most, quick, 3, lingerBytes, 0, 0},
		"nothing to write":        {most, quick, 3, 0, 0, 0},
		"a slow disk":             {most, 3 * time.Millisecond, 30, 1000, 0, 0},
		"turned off":              {0, quick, 3, 1000, 0, 0},
	} {
		g, now := linger{most: c.most}, time.Duration(0)
		for ; now < time.Second; now += c.took {
			g.wrote(now, now+c.took, c.appends)
		}
		if d := g.delay(now, c.bytes); d < c.least || d > c.max {
			t.Errorf("%s: expected a delay of %v to %v, found %v", name, c.least, c.max, d)
		}
		if d := g.delay(now+most, c.bytes); d != 0 {
			t.Errorf("%s: a delay of %v after a pause", name, d)
		}
	}
}

// Waiting makes appends share groups, which must not be taken as the reason to go on waiting.
func TestLingerEndsWithTheBurst(t *testing.T) {
	const took = 300 * time.Microsecond
	for every, lingers := range map[time.Duration]bool{time.Millisecond: false, 400 * time.Microsecond: true} {
		g, now := linger{most: 2 * time.Millisecond}, time.Duration(0)
		for ; now < time.Second; now += took {
			g.wrote(now, now+took, 3)
		}
		var delayed time.Duration // when the last group was
		for next := now; now < 3*time.Second; now += took {
			now = max(now, next)
			if d := g.delay(now, 1000); d > 0 {
				now, delayed = now+d, now
			}
			appends := 1 + (now-next)/every
			next += appends * every
			g.wrote(now, now+took, int(appends))
		}
		if (delayed > 2*time.Second) != lingers {
			t.Errorf("an append every %v after a burst that ends at 1s: a group was delayed at %v", every, delayed)
		}
	}
}

// A load that would share enough groups if it waited begins to wait, although it shares fewer before.
func TestLingerBeginsWithoutABurst(t *testing.T) {
	const took, every = 300 * time.Microsecond, 260 * time.Microsecond // about 500 sharers a second without waiting
	g := linger{most: 2 * time.Millisecond}
	for now, next := time.Duration(0), time.Duration(0); now < 2*time.Second; now += took {
		d := g.delay(now, 1000)
		if d == 0 && now > time.Second {
			t.Fatalf("expected each group to be delayed, found one at %v that was not", now)
		}
		now += d
		appends := 1 + (now-next)/every
		next += appends * every
		g.wrote(now, now+took, int(appends))
	}
}
