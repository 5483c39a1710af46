package sleep

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Exact makes pauses of fractions of a millisecond, which the runtime's timers round up to a
// whole one in an idle process. It waits for a timerfd(2), and so holds no thread. Its zero
// value is ready, for one goroutine.
type Exact struct {
	timer   *os.File
	fd      int
	expired [8]byte
}

// For pauses for d. If the kernel has no timer to give, the runtime's will do.
func (e *Exact) For(d time.Duration) {
	if d > 0 && e.wait(d) != nil {
		time.Sleep(d)
	}
}

func (e *Exact) wait(d time.Duration) error {
	if e.timer == nil {
		fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
		if err != nil {
			return err
		}
		e.timer, e.fd = os.NewFile(uintptr(fd), "timer"), fd
	}
	if err := unix.TimerfdSettime(e.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil); err != nil {
		return err
	}
	_, err := e.timer.Read(e.expired[:])
	return err
}

// Close gives the kernel's timer back.
func (e *Exact) Close() {
	if e.timer != nil {
		_ = e.timer.Close() // it holds nothing
		e.timer = nil
	}
}
