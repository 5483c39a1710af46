package sim

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"testing"
)

const (
	// workersMax bounds the processes that share the seeds.
	workersMax = 4
	// workerNiceness lets the workers have what other tests leave of the processor. No timer waits for a worker.
	workerNiceness = "8"
)

// TestSeeds runs the seeds. rand.Reader belongs to one run at a time, so the
// cores are used by processes: each worker is this test in a process of its own.
// This file's name sorts first, so that the workers run beside the package's other tests.
func TestSeeds(t *testing.T) {
	switch {
	case *seedFlag != 0:
		runSeeds(t, *seedFlag, 1, 1)
	case *stepFlag > 0:
		runSeeds(t, *fromFlag, *seedsFlag, uint64(*stepFlag))
	case testing.CoverMode() != "" || *seedsFlag < 20:
		runSeeds(t, *fromFlag, min(*seedsFlag, 150), 1)
	default:
		shareSeeds(t)
	}
}

func shareSeeds(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	workers := min(runtime.GOMAXPROCS(0), workersMax)
	outputs := make([][]byte, workers)
	failures := make([]error, workers)

	var wg sync.WaitGroup
	for i := range workers {
		n := (*seedsFlag - i + workers - 1) / workers
		cmd := exec.CommandContext(t.Context(), "nice", "-n", workerNiceness, self, "-test.run=^TestSeeds$", "-test.v",
			fmt.Sprintf("-sim.seeds=%d", n), fmt.Sprintf("-sim.from=%d", *fromFlag+uint64(i)), fmt.Sprintf("-sim.step=%d", workers))
		cmd.Env = append(os.Environ(), "GOMAXPROCS=1") // the collector would spin on the other workers' cores
		wg.Go(func() { outputs[i], failures[i] = cmd.CombinedOutput() })
	}

	t.Parallel() // It returns when the other tests are done.
	wg.Wait()

	for i, err := range failures {
		if err != nil {
			t.Errorf("worker %d: %v\n%s", i, err, outputs[i])
		} else {
			t.Logf("worker %d:\n%s", i, outputs[i])
		}
	}
}
