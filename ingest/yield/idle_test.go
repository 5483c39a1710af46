package yield

import (
	"testing"
	"time"
)

// A look between two bursts of a slow producer does not mean that it has stopped.
func TestSparseProducersStayProtected(t *testing.T) {
	m := newMachine()
	m.each = stopped / 4
	m.over(10)
	if rate := m.c.Look(Seen{Cold: Least, Idle: true}); rate == 0 {
		t.Error("one look without requests has lifted the limit")
	}
}

// The long delays of a bulk load say nothing about what the producers after it can bear.
func TestAnOutdatedDelayIsNoAllowance(t *testing.T) {
	m := newMachine()
	wants, micros := m.wants, m.micros
	m.wants, m.micros = 0, 50*micros
	m.over(5)
	m.wants, m.micros = wants, micros
	m.over(3)
	if cold, found := m.over(15); found > 1.6*micros || cold < 50*mb {
		t.Errorf("producers wait %.2f times as long beside %.0f MB/s", found/micros, cold/mb)
	}
}

// Replays and tables each keep to the rate, so together they use twice the least one while the calm is learned.
func TestTwoKindsOfColdWorkLeaveTheLeastRate(t *testing.T) {
	c, rate := Controller{rate: Least}, int64(Least)
	for range 2 * settle {
		rate = c.Look(Seen{Produces: 100, Delay: 100 * time.Millisecond, Cold: int64(2 * float64(rate) * Every.Seconds())})
	}
	if rate <= Least {
		t.Errorf("expected more than %d bytes a second while producers are well, found %d", Least, rate)
	}
}

// A delay that is short for a moment does not send replays back to the least rate.
func TestABriefDipKeepsTheRate(t *testing.T) {
	c := Controller{calm: 4000, rate: 10 * begin}
	for _, micros := range []time.Duration{2000, 2000, 4000, 4000} {
		if rate := c.Look(Seen{Produces: 100, Delay: 100 * micros * time.Microsecond, Cold: 10 * begin}); rate < 10*begin {
			t.Fatalf("expected at least %d bytes a second, found %d", 10*begin, rate)
		}
	}
}

// Only many requests that are much quicker than the calm show that it is outdated. Anything less is
// chance, and must not cost replays their rate.
func TestWhenACalmIsOutdated(t *testing.T) {
	const calm = 4 * time.Millisecond
	for name, x := range map[string]struct {
		produces int64
		delay    time.Duration
		relearns bool
	}{
		"many, twice as quick":   {100, calm / 2, true},
		"many, a little quicker": {100, calm * 4 / 5, false},
		"few, twice as quick":    {3, calm / 2, false},
	} {
		c := Controller{calm: float64(calm.Microseconds()), rate: 10 * begin}
		var rate int64
		for range settle {
			rate = c.Look(Seen{Produces: x.produces, Delay: time.Duration(x.produces) * x.delay, Cold: int64(10 * begin * Every.Seconds())})
		}
		if (rate == Least) != x.relearns {
			t.Errorf("%s: expected the least rate: %v, found %d bytes a second", name, x.relearns, rate)
		}
	}
}

// The first rate of a replay is set before its harm is known, so even a small machine has to bear it.
func TestAReplayBeginsGently(t *testing.T) {
	m := newMachine()
	wants := m.wants
	m.wants, m.bears = 0, 60*mb
	m.over(5)
	m.wants = wants
	if cold, micros := m.look(); micros > slow*m.micros {
		t.Errorf("producers wait %.2f times as long beside the first %.0f MB/s", micros/m.micros, cold/mb)
	}
}
