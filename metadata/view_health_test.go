package metadata

import (
	"testing"
	"time"
)

func TestSilenceCountsAsAnOutage(t *testing.T) {
	const gap, grace = 3 * time.Second, 2 * time.Second
	h := health{watching: true}
	for _, probe := range []struct {
		second               int64
		answered, back, good bool
	}{
		{second: 0, answered: true, back: true},
		{second: 2, answered: true, good: true},
		{second: 3},
		{second: 4, answered: true, back: true},
		{second: 7, answered: true, good: true},
		{second: 11, answered: true, back: true}, // this process has stood still
	} {
		now := time.Unix(probe.second, 0)
		if back, good := h.note(probe.answered, now, gap), h.goodFor(grace, now); back != probe.back || good != probe.good {
			t.Errorf("expected %+v, found back %v, good %v", probe, back, good)
		}
	}
}

// After an outage the view lists again, and only then watches. No later change may come to wake a waiter.
func TestAWatchThatBeginsWakesThoseWhoWaitForHealth(t *testing.T) {
	v := &View{advanced: make(chan struct{}), health: health{answering: true}}
	changed := v.Changed()

	v.setWatching(true)

	select {
	case <-changed:
	default:
		t.Errorf("expected a wake-up now that the view is %+v", v.Health())
	}
}
