package main

import (
	"bytes"
	"sync"
)

// recentBytes is how much of the log a support bundle gets at least; twice that is kept at most.
const recentBytes = 512 << 10

// recentLog keeps the last lines of the log, since a broker cannot read them back from wherever they went.
type recentLog struct {
	mu    sync.Mutex
	lines []byte
}

// Write implements io.Writer.
func (r *recentLog) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.lines = append(r.lines, p...)
	if len(r.lines) > 2*recentBytes {
		_, whole, _ := bytes.Cut(r.lines[len(r.lines)-recentBytes:], []byte("\n"))
		r.lines = bytes.Clone(whole)
	}
	return len(p), nil
}

// Recent returns the lines that are kept.
func (r *recentLog) Recent() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return bytes.Clone(r.lines)
}
