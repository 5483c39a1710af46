package partition

import (
	"math"
	"testing"
)

func TestASequenceThatWrapsLeavesNoGap(t *testing.T) {
	for how, handOver := range handovers {
		t.Run(how, func(t *testing.T) {
			d, k := newDriver(t, Options{}), key(1, 0)
			d.create(k)
			d.must(&Produce{Key: k, Batch: from(5, 0, math.MaxInt32, 1)})

			handOver(d, k).sendAll(k, sent{5, 0, 0, nil})
		})
	}
}

// Producers that never come back would take memory until the next election.
func TestRefusedGapsAreBounded(t *testing.T) {
	d, k := newDriver(t, Options{}), key(1, 0)
	d.create(k)
	for producer := range int64(maxDropped + 1) {
		d.sendAll(k, sent{producer, 0, 1, ErrOvertakes})
	}

	if found := len(d.s.proposed.refusedGaps); found > maxDropped {
		t.Fatalf("expected at most %d refusals to be remembered, found %d", maxDropped, found)
	}

	// The newest is remembered, and a forgotten one is refused once more.
	d.sendAll(k, sent{maxDropped, 0, 1, nil}, sent{0, 0, 1, ErrOvertakes}, sent{0, 0, 1, nil})
}
