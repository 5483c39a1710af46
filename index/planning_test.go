package index

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// takeSteps returns how long so many steps have waited.
func (p *Planning) takeSteps(n int) (waited time.Duration) {
	for range n {
		waited += p.Step()
	}
	return waited
}

// occupyProcessors returns plans that have all processors which plans may have.
func occupyProcessors(t *testing.T, f *Fetcher) []Planning {
	plans := make([]Planning, max(runtime.GOMAXPROCS(0)-1, 1))
	for i := range plans {
		plans[i] = f.Planning()
		if waited := plans[i].takeSteps(stepsPerSlice); waited > 0 {
			t.Fatalf("plan %d has waited %v although a processor was free", i, waited)
		}
	}
	return plans
}

func TestWidePlansTakeTurnsOnAllProcessorsButOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := NewFetcher(nil)
		defer f.Close()
		others := occupyProcessors(t, f)

		p := f.Planning()
		if waited := p.takeSteps(freeSteps); waited > 0 {
			t.Errorf("a narrow plan has waited %v", waited)
		}

		const slice = 3 * time.Millisecond
		time.AfterFunc(slice, func() { others[0].takeSteps(stepsPerSlice) })
		if waited := p.Step(); waited != slice {
			t.Errorf("expected a wait of %v until another plan's slice has ended, found %v", slice, waited)
		}

		p.Pause()
		synctest.Wait()
		if !others[0].held {
			t.Error("the other plan has not got the processor back")
		}
	})
}

func TestAPlanThatHangsDelaysAnotherOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := NewFetcher(nil)
		defer f.Close()
		occupyProcessors(t, f)

		p := f.Planning()
		if waited := p.takeSteps(10 * stepsPerSlice); waited != processorWait {
			t.Errorf("expected a wait of %v, found %v", processorWait, waited)
		}

		p.Pause()
		if f.processors.TryAcquire(1) {
			t.Error("it has given back a processor that it never had")
		}
	})
}

func TestAPlanTakesAProcessorAgainAfterAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := NewFetcher(nil)
		defer f.Close()
		p := &occupyProcessors(t, f)[0]

		p.Pause()
		if p.Step(); !p.held {
			t.Error("it goes on without a processor")
		}
	})
}

func TestPlansMayHaveTheOnlyProcessor(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))

	if !planningProcessors().TryAcquire(1) {
		t.Error("each wide plan would wait in vain")
	}
}
