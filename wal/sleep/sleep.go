// Package sleep is time.Sleep for goroutines that can be stopped, and for very short pauses.
// Backoff says how long to pause between attempts.
package sleep

import (
	"context"
	"time"
)

// For waits for d, or until ctx ends. It returns false if ctx has ended.
func For(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

// UntilNext returns the time until the clock shows the next multiple of period. Periodic work that is timed
// by it shares its wake-ups, which cost an idle process more than the work does.
func UntilNext(period time.Duration) time.Duration {
	return period - time.Duration(time.Now().UnixNano())%period
}
