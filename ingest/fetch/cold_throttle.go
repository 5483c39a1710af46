package fetch

import (
	"math/rand/v2"
	"time"

	"thermocline/index"
)

// A throttled read may start when the throttle's debt is paid, and the first fetch to ask gets it. Two kinds
// of fetches would get little in that way:
//
//   - One with records from the tail responds at once, and is hardly ever the first.
//   - One of a few partitions reads 256 KiB, and then waits while one of 8,000 partitions pays for 4 MB.
//
// These may overtake: they start while the throttle is in debt. Small and large reads do so in lanes of their own.

// lane admits the reads that overtake. They get up to one part in share of the throttle's rate.
type lane struct {
	index.Meter
	share int64
}

// coldDemand is a read as the throttle sees it.
type coldDemand struct {
	bytes      int64
	partitions int
	// hurried tells that its fetch responds without waiting for it.
	hurried bool
}

// coldGrant is what a read may take. Its bytes are 0 if it has been refused.
type coldGrant struct {
	bytes int64
	// lane is set if it overtakes.
	lane *lane
	// leastCharge is what it is charged even if it brings fewer bytes.
	leastCharge int64
}

func throttledRead(rate int64) int64 { return int64(float64(rate) * minThrottledRead.Seconds()) }

// least is the size below which the throttle does not cut the read.
func (d coldDemand) least() int64 {
	return max(minColdBytes, d.planning())
}

// planning is the processor time for the read's partitions, counted in bytes.
func (d coldDemand) planning() int64 {
	return throttledBytesPerPartition * int64(d.partitions)
}

func (c *coldReads) isLarge(d coldDemand) bool {
	return d.least() > throttledRead(c.throttle.Pace.Load())
}

// due returns how long a read has to wait for the throttle, and its lane if it overtakes then.
func (c *coldReads) due(d coldDemand) (time.Duration, *lane) {
	wait := c.throttle.Due()
	own, mayOvertake := &c.smallLane, d.hurried || wait > 2*minThrottledRead
	if c.isLarge(d) {
		own, mayOvertake = &c.largeLane, d.hurried
	}

	if sooner := own.Due(); mayOvertake && sooner < wait {
		return sooner, own
	}
	return wait, nil
}

// admit takes memory for a read, and charges the throttle with it. It refuses if there is no room, or the read is not due.
func (c *coldReads) admit(d coldDemand) coldGrant {
	c.admitting.Lock()
	defer c.admitting.Unlock()

	wait, lane := c.due(d)
	if wait > 0 {
		return coldGrant{}
	}

	want := d.bytes
	if rate := c.throttle.Pace.Load(); rate > 0 {
		want = min(want, max(throttledRead(rate)+c.throttle.Credit(), d.least()))
	}

	size := c.memory.try(want, min(want, max(c.memory.total/maxColdReads, minColdBytes)))
	if size == 0 {
		return coldGrant{}
	}

	c.charge(size, lane)
	c.planned.Add(d.planning())

	// Planning is never refunded, or reads that bring little could follow each other without a pause.
	if c.isLarge(d) {
		c.charge(d.planning(), lane)
		return coldGrant{bytes: size, lane: lane}
	}
	return coldGrant{bytes: size, lane: lane, leastCharge: d.planning()}
}

// charge counts bytes against the throttle. Negative ones are a refund.
func (c *coldReads) charge(bytes int64, lane *lane) {
	c.throttle.Spend(bytes)
	if lane != nil {
		lane.Spend(lane.share * bytes)
	}
}

// retryPause returns how long a fetch sleeps whose read could not start.
func (c *coldReads) retryPause(d coldDemand) time.Duration {
	if wait, _ := c.due(d); wait > 0 {
		return min(wait, maxColdRetry) + rand.N(minThrottledRead/4)
	}
	return minColdRetry + rand.N(minColdRetry)
}
