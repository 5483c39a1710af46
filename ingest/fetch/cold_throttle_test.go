package fetch

import (
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
)

const throttledRate = 32 << 20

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
		time.Hour:            maxThrottledRead,
	} {
		synctest.Test(t, func(t *testing.T) {
			c := throttledReads()
			c.chargeLocked(&coldRead{}, throttledRate)
			<-time.After(time.Second + unused)
			if size, want := c.admitLocked(throttledRate, time.Now()), int64(throttledRate*span.Seconds()); size != want {
				t.Errorf("after %v unused: expected a read of %d bytes, found %d", unused, want, size)
			}
		})
	}
}

// A fetch does not sleep through a large debt, since the throttle may be lifted meanwhile.
func TestThrottledFetchesRetrySoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := throttledReads()
		c.chargeLocked(&coldRead{}, 10*throttledRate)
		if pause := c.retryPause(); pause < maxColdRetry || pause > maxColdRetry+minThrottledRead {
			t.Errorf("expected a pause of about %v, found %v", maxColdRetry, pause)
		}
	})
}
