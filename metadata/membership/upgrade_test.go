package membership_test

import (
	"strings"
	"testing"
)

// A broker of an older release that restarts is away for a moment, and must find the members that it left.
func TestNothingChangesWhileAnOlderBrokerMayReturn(t *testing.T) {
	for _, brokers := range []string{"m - - ox", "m m md - ox", "m mox md -"} {
		s := state(brokers)
		if step := s.Next(); step.String() != "" || !strings.Contains(step.Blocked, "could not follow") {
			t.Errorf("%s: expected the change to wait for the older broker, found %+v", brokers, step)
		}
	}
	s := state("m m mox -")
	s.Drained = append(s.Drained, 3)
	if steps := settle(t, &s); steps != "-3 +4" {
		t.Errorf("expected a drained broker that is away to be replaced whatever its release, found the steps %q", steps)
	}
}
