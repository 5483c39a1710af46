package fetch

import (
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
)

const throttledRate = 64 << 20

func throttledReads() *coldReads {
	c := newColdReads(&Options{ColdMemory: 1 << 30, ColdPace: new(index.Pace)})
	c.o.ColdPace.Store(throttledRate)
	return c
}

// A throttled read grows with the time that has gone unused since the last one was paid for, up to a bound.
func TestSizeOfThrottledReads(t *testing.T) {
	for unused, span := range map[time.Duration]time.Duration{
		0:                    minThrottledRead,
		minThrottledRead / 2: minThrottledRead * 3 / 2,
		time.Hour:            2 * minThrottledRead,
	} {
		synctest.Test(t, func(t *testing.T) {
			c := throttledReads()
			c.throttle.Spend(c.throttle.Credit() + throttledRate)
			<-time.After(time.Second + unused)
			if size, want := c.admit(coldDemand{bytes: throttledRate}).bytes, int64(throttledRate*span.Seconds()); size != want {
				t.Errorf("after %v unused: expected a read of %d bytes, found %d", unused, want, size)
			}
		})
	}
}

// A consumer gets the least rate, and no more, however its round trips and its limit for a partition divide it.
func TestDistantConsumersGetTheRate(t *testing.T) {
	const rate, seconds, partitions = 8 << 20, 20, 12
	for _, trip := range []time.Duration{time.Millisecond, 40 * time.Millisecond, 100 * time.Millisecond, 125 * time.Millisecond} {
		for _, limit := range []int64{256 << 10, 1 << 20, 8 << 20} {
			synctest.Test(t, func(t *testing.T) {
				c, got := throttledReads(), int64(0)
				c.o.ColdPace.Store(rate)
				for began := time.Now(); time.Since(began) < seconds*time.Second; <-time.After(trip + c.throttle.Due()) {
					for range partitions {
						size := c.admit(coldDemand{bytes: limit}).bytes
						c.memory.give(size)
						got += size
					}
				}
				if share := float64(got) / rate / seconds; share < 0.98 || share > 1.02 {
					t.Errorf("round trips of %v, %d bytes for a partition: expected the rate, found %.2f of it", trip, limit, share)
				}
			})
		}
	}
}

// A fetch does not sleep through a large debt, since the throttle may be lifted meanwhile.
func TestThrottledFetchesRetrySoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := throttledReads()
		c.throttle.Spend(10 * throttledRate)
		if pause := c.retryPause(coldDemand{partitions: 100_000}); pause < maxColdRetry || pause > maxColdRetry+minThrottledRead {
			t.Errorf("expected a pause of about %v, found %v", maxColdRetry, pause)
		}
	})
}

// A throttle never makes a read larger than the consumer has asked for.
func TestThrottledReadsKeepToTheirLimit(t *testing.T) {
	const limit = 1000
	if size := throttledReads().admit(coldDemand{bytes: limit}).bytes; size != limit {
		t.Errorf("expected a read of %d bytes, found %d", limit, size)
	}
}

// Bytes that were charged and never sent are given back, but not as a credit beyond the bound.
func TestRefundsOfThrottledReads(t *testing.T) {
	for waited, want := range map[time.Duration]int64{0: 0, time.Second: throttledRate / 32} {
		synctest.Test(t, func(t *testing.T) {
			c := throttledReads()
			r := &coldRead{all: c}
			c.throttle.Spend(c.throttle.Credit())
			r.resize(throttledRate)
			<-time.After(waited)
			r.release()
			if due, credit := c.throttle.Due(), c.throttle.Credit(); due != 0 || credit != want {
				t.Errorf("a refund after %v: expected no wait and a credit of %d bytes, found %v and %d", waited, want, due, credit)
			}
		})
	}
}

// A fetch of many partitions costs processor time for each of them, so it gets few large reads.
func TestThrottledReadsGrowWithTheirPartitions(t *testing.T) {
	const partitions = 20_000
	if size, want := throttledReads().admit(coldDemand{bytes: throttledRate, partitions: partitions}).bytes, int64(partitions*throttledBytesPerPartition); size != want {
		t.Errorf("expected a read of %d bytes, found %d", want, size)
	}
}

// Else its retries would use up the rate of all consumers while the memory is taken.
func TestAReadWithoutRoomIsNotCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := throttledReads()
		c.memory.try(c.memory.total, c.memory.total)

		size := c.admit(coldDemand{bytes: throttledRate, partitions: 50_000}).bytes
		if due := c.throttle.Due(); size != 0 || due != 0 {
			t.Errorf("expected no read and no debt, found %d bytes and a wait of %v", size, due)
		}
	})
}

// The first fetch of each pair takes each turn as it comes. The second must get its share beside it, and
// both together no more than the rate. That also holds if the second one's batches are larger than its reads.
func TestOvertakingFetchesGetHalfOfTheRate(t *testing.T) {
	const seconds = 60
	small, large := coldDemand{bytes: throttledRate, partitions: 1}, coldDemand{bytes: throttledRate, partitions: 50_000}
	hurried := coldDemand{bytes: throttledRate, partitions: 1, hurried: true}

	for name, pair := range map[string][2]coldDemand{"hurried": {small, hurried}, "small": {large, small}} {
		for _, batchBytes := range []int64{1, throttledRate / 8} {
			synctest.Test(t, func(t *testing.T) {
				c := throttledReads()
				var got [2]float64
				for began := time.Now(); time.Since(began) < seconds*time.Second; <-time.After(time.Millisecond) {
					for i, demand := range pair {
						if grant := c.admit(demand); grant.bytes > 0 {
							read := &coldRead{all: c, memory: grant.bytes, unsent: grant.bytes, lane: grant.lane}
							read.resize(max(grant.bytes, batchBytes*int64(i)))
							c.memory.give(read.memory)
							got[i] += float64(read.memory) / throttledRate / seconds
						}
					}
				}

				if name == "small" { // Half of what the large one pays is for its partitions.
					got[0] *= 2
				}
				if min(got[0], got[1]) < 0.4 || got[0]+got[1] > 1.02 {
					t.Errorf("%s, batches of %d bytes: expected about half of the rate for each, found %.2f", name, batchBytes, got)
				}
			})
		}
	}
}
