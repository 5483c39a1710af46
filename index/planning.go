package index

import (
	"context"
	"runtime"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// freeSteps need no processor. A pass takes three steps for a partition, so they are enough for two.
	freeSteps = 6
	// stepsPerSlice take a fraction of a millisecond.
	stepsPerSlice = 256
	// rest follows each slice under a Pace, which leaves time to the other programs on the machine too.
	rest = time.Millisecond
	// processorWait bounds the wait for a processor, since the loop that has it may be waiting for a disk.
	processorWait = 250 * time.Millisecond
)

// Planning lets the loops over the cold partitions of fetches take turns on all processors but one.
//
// A plan of 1,000 partitions computes for some 15 ms. While all processors do that, Go looks at the network only
// every 10 ms, and a produce request pays that wait at each hop. An idle processor notices a request at once.
//
// It belongs to one goroutine. Its first steps are free, so a look at a single partition never waits.
type Planning struct {
	fetcher *Fetcher
	steps   int
	// held tells that it has a processor. After timedOut it goes on without one.
	held, timedOut bool
}

func planningProcessors() *semaphore.Weighted {
	return semaphore.NewWeighted(int64(max(runtime.GOMAXPROCS(0)-1, 1)))
}

// Planning returns the state for one plan.
func (f *Fetcher) Planning() Planning { return Planning{fetcher: f} }

// Step comes before the work on a partition. It returns how long it has waited.
func (p *Planning) Step() (waited time.Duration) {
	p.steps++
	sliceEnds := p.steps%stepsPerSlice == 0
	if !sliceEnds && (p.held || p.timedOut || p.steps <= freeSteps) {
		return 0
	}

	began := time.Now()
	p.Pause()
	if ahead := p.fetcher.ahead; sliceEnds && ahead != nil && ahead.Pace().Load() > 0 {
		time.Sleep(rest)
	}

	if !p.timedOut {
		p.acquire()
	}
	return time.Since(began)
}

func (p *Planning) acquire() {
	ctx, cancel := context.WithTimeout(context.Background(), processorWait)
	defer cancel()

	p.held = p.fetcher.processors.Acquire(ctx, 1) == nil
	p.timedOut = !p.held
}

// Pause gives the processor back until the next Step. It must follow the last one, and come before any wait.
func (p *Planning) Pause() {
	if p.held {
		p.fetcher.processors.Release(1)
		p.held = false
	}
}
