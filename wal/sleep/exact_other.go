//go:build !linux

package sleep

import "time"

// Exact makes short pauses, as exactly as the runtime's timers do. Its zero value is ready.
type Exact struct{}

// For pauses for d.
func (*Exact) For(d time.Duration) { time.Sleep(d) }

// Close has nothing to give back.
func (*Exact) Close() {}
