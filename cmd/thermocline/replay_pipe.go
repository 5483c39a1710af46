package main

import (
	"context"
	"io"
	"slices"
	"time"
)

// blockedGrace is how long an interrupted command still waits for the reader of its output.
const blockedGrace = 2 * time.Second

// interruptible lets a signal end a command whose output nobody reads. A write to a full pipe
// cannot be cancelled, so it is left behind until the process ends. One goroutine at a time may write.
type interruptible struct {
	ctx context.Context
	out io.Writer
	// abandoned is set once a write was left behind.
	abandoned error
}

// Write implements io.Writer.
func (w *interruptible) Write(p []byte) (int, error) {
	if w.abandoned != nil {
		return 0, w.abandoned
	}

	var written int
	own := slices.Clone(p)
	done := make(chan error, 1)
	go func() {
		var err error
		written, err = w.out.Write(own)
		done <- err
	}()

	select {
	case err := <-done:
		return written, err
	case <-w.ctx.Done():
	}

	select {
	case err := <-done:
		return written, err
	case <-time.After(blockedGrace):
		w.abandoned = w.ctx.Err()
		return 0, w.abandoned
	}
}
