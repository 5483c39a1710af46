package sleep

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPeriodsEndTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		For(t.Context(), 130*time.Millisecond)
		for _, want := range []time.Duration{250 * time.Millisecond, 500 * time.Millisecond} {
			if For(t.Context(), UntilNext(250*time.Millisecond)); time.Since(start) != want {
				t.Errorf("expected to wake after %v, found %v", want, time.Since(start))
			}
		}
	})
}
