package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// jvmTime is the processor time that Java processes have taken.
type jvmTime struct {
	// all are the seconds of all threads, and compilers those of the compiler threads.
	all, compilers float64
	// elapsed is the time in which they were taken. It is 0 where nothing was measured.
	elapsed time.Duration
}

// readJVMTime adds up what the processes have taken since their start. Their compiler threads must
// never end: the time of a thread is gone with it.
func readJVMTime(pids []int) (spent jvmTime, _ error) {
	for _, pid := range pids {
		threads, err := compilerThreads(pid)
		if err != nil {
			return spent, err
		}

		for _, thread := range threads {
			seconds, err := statSeconds(filepath.Join(thread, "stat"))
			if err != nil {
				return spent, err
			}
			spent.compilers += seconds
		}
	}

	all, err := CPUSeconds(pids...)
	spent.all = all
	return spent, err
}

// compilerThreads returns the folders in /proc of the threads of both of HotSpot's compilers.
func compilerThreads(pid int) (folders []string, _ error) {
	tasks := fmt.Sprintf("/proc/%d/task", pid)
	threads, err := os.ReadDir(tasks)
	if err != nil {
		return nil, err
	}

	for _, thread := range threads {
		folder := filepath.Join(tasks, thread.Name())
		name, _ := os.ReadFile(filepath.Join(folder, "comm")) // Other threads may have ended by now.
		if strings.HasPrefix(string(name), "C1 Compiler") || strings.HasPrefix(string(name), "C2 Compiler") {
			folders = append(folders, folder)
		}
	}

	if len(folders) == 0 {
		return nil, fmt.Errorf("bench: expected threads named C1 Compiler or C2 Compiler in %s, found none among %d", tasks, len(threads))
	}
	return folders, nil
}

func (t jvmTime) plus(more jvmTime) jvmTime {
	return jvmTime{all: t.all + more.all, compilers: t.compilers + more.compilers, elapsed: t.elapsed + more.elapsed}
}

func (t jvmTime) cores() float64 { return t.all / t.elapsed.Seconds() }

// share is the part that the compilers have taken. The kernel counts in ticks, so all may be 0.
func (t jvmTime) share() float64 { return t.compilers / max(t.all, 1.0/ticksPerSecond) }

func (t jvmTime) warm() bool {
	return t.compilers < warmShare*max(t.all, lightCores*t.elapsed.Seconds())
}

// note is what stands beside a figure of Kafka's.
func (t jvmTime) note() string {
	percent := 100 * t.share()
	switch {
	case t.elapsed == 0:
		return "(cold)"
	case !t.warm():
		return fmt.Sprintf("(%.1f %%, NOT WARM)", percent)
	case t.share() >= warmShare:
		return fmt.Sprintf("(%.1f %% of %.2f cores)", percent, t.cores())
	}
	return fmt.Sprintf("(%.1f %%)", percent)
}
