package shard

import (
	"math/rand/v2"
	"testing"
	"time"
)

// TestShardsOfABrokerTickTogether: whenever their runners were started; those of
// two brokers do not.
func TestShardsOfABrokerTickTogether(t *testing.T) {
	const tick = 50 * time.Millisecond
	rng := rand.New(rand.NewPCG(1, 2))
	phase := func(id ReplicaID) time.Duration {
		start := time.Unix(1_700_000_000, rng.Int64N(1e10))
		wait := untilTick(start, tick, id)
		if wait <= 0 || wait > tick {
			t.Fatalf("the first tick is due in %v", wait)
		}
		return time.Duration(start.Add(wait).UnixNano()) % tick
	}
	together := 0
	for range 100 {
		a, b := ReplicaID(rng.Uint64()>>1|1), ReplicaID(rng.Uint64()>>1|1)
		first := phase(a)
		for range 10 {
			if again := phase(a); again != first {
				t.Fatalf("one shard ticks at %v, another at %v", first, again)
			}
		}
		if d := (first - phase(b)).Abs(); min(d, tick-d) < time.Millisecond {
			together++
		}
	}
	if together > 20 {
		t.Fatalf("%d of 100 pairs of brokers tick within a millisecond", together)
	}
}

// Leases rest on ticks that do not outrun the clock, however late the runner is and whenever it is idle.
func TestTicksKeepToTheClock(t *testing.T) {
	const tick = 50 * time.Millisecond
	rng, start := rand.New(rand.NewPCG(3, 4)), time.Now()
	clock, ticks := newTicker(start, tick, 7), 0
	defer clock.timer.Stop()
	pairs := map[time.Duration]bool{}
	for range 1000 {
		if ticks += clock.due; time.Duration(ticks-1)*tick > clock.next.Sub(start) {
			t.Fatalf("%d ticks within %v", ticks, clock.next.Sub(start))
		}
		late := time.Duration(rng.IntN(10)/9) * time.Duration(rng.Int64N(int64(5*tick)))
		if clock.schedule(clock.next.Add(late), rng.IntN(2) == 0); clock.due == 2 && late == 0 {
			pairs[clock.next.Sub(start)%(2*tick)] = true
		}
	}
	if len(pairs) != 1 {
		t.Errorf("expected all pairs at one phase, found %v", pairs)
	}
}
