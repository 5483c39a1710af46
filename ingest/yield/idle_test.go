package yield

import "testing"

// A look between two bursts of a slow producer does not mean that it has stopped.
func TestSparseProducersStayProtected(t *testing.T) {
	m := newMachine()
	m.each = stopped / 4
	m.over(10)
	if rate := m.c.Look(Seen{Cold: Least, Idle: true}); rate == 0 {
		t.Error("one look without requests has lifted the limit")
	}
}
