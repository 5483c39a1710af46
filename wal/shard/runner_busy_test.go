package shard

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A shard whose queues are never empty keeps its time, and stops when it is told to.
func TestBusyShardTicksAndStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRunnerCluster(t)
		defer c.stop()
		l := c.ready()
		const rounds, stopAt = 40, 20
		var done, firstTick, lastTick atomic.Uint64
		var work func()
		work = func() { // It takes a tick, and the next has come meanwhile.
			firstTick.CompareAndSwap(0, l.core.at.tick)
			lastTick.Store(l.core.at.tick)
			if done.Add(1) < rounds {
				l.post(work)
			}
			<-time.After(l.c.Tick)
		}
		l.post(work)
		<-time.After(stopAt * l.c.Tick)
		l.Stop()
		if ticks := lastTick.Load() - firstTick.Load(); ticks < stopAt/4 {
			t.Errorf("%d ticks were delivered in the time of %d", ticks, stopAt)
		}
		if done.Load() == rounds {
			t.Error("the shard has stopped only when it ran out of work")
		}
	})
}
