package sleep

import (
	"testing"
	"time"
)

// Only the lower bound is checked, which a busy machine cannot break.
func TestExactDoesNotReturnEarly(t *testing.T) {
	const pause = 2 * time.Millisecond
	var e Exact
	for range 2 { // It can be used again after Close.
		for range 3 {
			began := time.Now()
			if e.For(pause); time.Since(began) < pause {
				t.Errorf("expected a pause of at least %v, found %v", pause, time.Since(began))
			}
		}
		e.Close()
	}
}
