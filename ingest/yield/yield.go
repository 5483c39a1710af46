// Package yield decides how fast a broker may serve what lies in the store while
// producers need the same processors and the same network.
//
// What it goes by is the producers' own delay, from the last byte of a request to the
// last byte of its answer, which holds whatever they wait for: processors, disk, network,
// the other replicas. It compares the delay with cold work under way to the delay without,
// its calm, which it learns whenever there is hardly any cold work. Where that never
// happens by itself, it holds cold work back for a second now and then to learn anew: a
// delay that stays when cold work rests is not its fault, and becomes the new calm.
//
//	no producers                      any rate
//	delay up to slow times the calm   the rate rises
//	a longer delay                    the rate falls, to Least and no further
package yield

import "time"

// Every is the time between two looks.
const Every = 250 * time.Millisecond

// Rates are in bytes a second.
const (
	// Least is what replays always get.
	Least = 8 << 20
	// hardly is so little cold work that the delay beside it counts as the calm.
	hardly = Least * 3 / 2
	// begin is the rate after a calm: it takes three seconds to ten times as much.
	begin = 16 << 20
	rise  = 1.2
	fall  = 0.7
	// For caution looks after a fall, the rate rises by gentleRise. The delay shows harm a second late, and
	// by then rise would have doubled the rate again.
	caution, gentleRise = 20, 1.03
	// spare is how many times what is used the rate may rise to: a rate that is far
	// above it would take long to fall to where it matters.
	spare = 2

	// slow times the calm, and slowLeast microseconds, is a delay that is too long.
	slow      = 1.15
	slowLeast = 250
	// fade is what a request counts for after a look, busy how much of them say something.
	fade, busy = 0.6, 2
	// stopped is so many recent requests that a look without any is no chance.
	stopped = 20
	// steady is so many looks in a row with requests that they are no burst, which the next one would follow.
	steady = 8
	// settle is how many looks it takes until what was before has faded away.
	settle = 4
	// outdated times the delay is a calm that was learned under a heavier load: cold work speeds nobody up.
	outdated = 1.5
	// creep is by how much the calm may rise in a look while cold work is held back: it doubles in nine seconds.
	creep = 1.02
	// trust is for how many looks a calm is good.
	trust = 80
)

// Seen is what has happened since the last look.
type Seen struct {
	Produces int64         // requests of producers that were answered
	Delay    time.Duration // what all of them together have waited
	Cold     int64         // bytes from the store that were sent to consumers, and other cold work counted in bytes
	// Idle: no request of a producer was answered, and none waits.
	Idle bool
}

// Controller is the state between looks. It has no clock: its owner calls Look once
// each Every.
type Controller struct {
	produces, waited float64 // recent requests and microseconds, older ones counting less
	flowing          int     // looks in a row that were not idle

	calm     float64 // microseconds; 0: not known
	age      int     // looks since calm was learned
	quiet    int     // looks in a row with hardly any cold work
	faster   int     // looks in a row at which calm seemed outdated; a few are chance
	rate     float64 // 0: any
	cautious int     // for so many looks the rate rises gently
	before   float64 // the rate before cold work was held back to learn
}

// Look returns the rate that cold work may have from now on; 0: any.
func (c *Controller) Look(s Seen) int64 {
	used := float64(s.Cold) / Every.Seconds()
	c.age++
	c.cautious = max(c.cautious-1, 0)
	// At Least it gets no quieter, although tables beside replays, or large batches, use more than that.
	if c.quiet++; used > hardly && c.rate != Least {
		c.quiet = 0
	}
	delay, known := c.delay(&s)
	if c.faster++; c.produces <= stopped || c.calm <= outdated*delay {
		c.faster = 0
	}
	switch {
	case !known:
		c.rate = 0
	case c.quiet >= settle && c.rate == Least && c.calm > 0 && delay > c.calm:
		// The cause may be another broker's cold work, or a stall that passes. If this delay became the calm
		// at once, the brokers would take turns in raising each other's.
		c.age = 0
		if c.calm *= creep; !c.tooSlow(delay) {
			c.rate = max(begin, fall*c.before)
		}
	case c.quiet >= settle:
		if c.age > 1 { // the first look at it
			c.calm = delay
		}
		c.calm += (delay - c.calm) / settle
		if c.quiet > 2*settle { // there is none
			c.before = 0
		}
		c.age, c.rate = 0, max(begin, fall*c.before)
	case c.rate == Least && c.quiet > 0:
		// Soon it shows whose fault the delay is.
	case c.calm == 0 || c.age > trust || c.faster >= settle:
		if c.rate > Least {
			c.before = c.rate
		}
		c.rate = Least
	case c.tooSlow(delay):
		if c.rate == 0 { // Producers have just come, and would suffer while a high rate falls.
			c.rate = begin
		}
		c.rate = max(fall*min(c.rate, used), Least)
		c.cautious = caution
	default:
		c.rate = c.raised(used)
	}
	return int64(c.rate)
}

func (c *Controller) tooSlow(delay float64) bool { return delay > max(slow*c.calm, c.calm+slowLeast) }

// delay is what a producer's request has taken lately; false when there are too few.
func (c *Controller) delay(s *Seen) (micros float64, known bool) {
	if s.Idle && c.produces > stopped && c.flowing >= steady { // The flow has ended, and need not fade away.
		c.produces, c.waited = 0, 0
	}
	if c.flowing++; s.Idle {
		c.flowing = 0
	}
	c.produces = fade*c.produces + float64(s.Produces)
	c.waited = fade*c.waited + float64(s.Delay.Microseconds())
	return c.waited / max(c.produces, 1), c.produces >= busy
}

// raised is the next rate while producers are well. One that has just fallen does not jump back to begin.
func (c *Controller) raised(used float64) float64 {
	if c.rate == 0 {
		return begin
	}

	step := rise
	if c.cautious > 0 {
		step = gentleRise
	}
	return min(step*c.rate, max(spare*used, begin))
}
