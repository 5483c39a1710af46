package index

import (
	"testing"
	"time"
)

func TestOnlyAResponseThatTricklesExtendsTheDeadline(t *testing.T) {
	for took, want := range map[time.Duration]time.Duration{25 * time.Millisecond: defaultAttempt, getWithin: attemptMost * defaultAttempt} {
		var s speed
		s.saw(100, took, true)

		if found := s.allows(1<<20, defaultAttempt); found != want {
			t.Errorf("after 100 bytes in %v: expected a deadline of %v, found %v", took, want, found)
		}
	}
}
