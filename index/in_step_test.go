package index_test

import (
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
)

// stepUntilServed repeats a fetch until its last partition gets records, and returns how long that has taken.
func (s *stepper) stepUntilServed(offsets ...int64) time.Duration {
	s.t.Helper()
	began := time.Now()
	for !s.step(offsets...) {
		if <-time.After(100 * time.Millisecond); time.Since(began) > time.Minute {
			s.t.Fatalf("no records at the offsets %v", offsets)
		}
	}
	return time.Since(began)
}

// Java's consumer leaves out a partition whose records it has in its buffer.
func TestAPartitionThatJoinedLaterWaitsForAnAbsentOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStepper(t, minutes(100), minutes(100))
		s.step(0)
		s.step(1, 0)

		if s.step(leftOut, 50) {
			t.Error("the second partition has got records 48 minutes ahead of the first")
		}
	})
}

// An application that pauses partitions in turn would else wait two seconds for each pause.
func TestASecondPauseHoldsNothingBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStepper(t, minutes(100), minutes(100))
		s.step(0, 0)
		s.stepUntilServed(leftOut, 50)
		<-time.After(time.Second)
		s.step(1, 51)

		if waited := s.stepUntilServed(leftOut, 51); waited >= index.Patience/2 {
			t.Errorf("the second partition has waited for %v once more", waited)
		}
	})
}

func TestAFewRetriesKeepTheOthersInStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStepper(t, minutes(100), minutes(100))

		if waited := s.stepUntilServed(0, 50); waited < index.Patience {
			t.Errorf("the second partition has run away after %v, expected %v", waited, index.Patience)
		}
	})
}

func TestAPartitionHoldsTheOthersAgainAfterItsRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStepper(t, minutes(100), minutes(100))
		s.stepUntilServed(0, 50)

		for offset := range int64(10) {
			<-time.After(time.Second)
			s.step(1+offset, 51)
		}

		if s.step(11, 52) {
			t.Error("ten seconds after the last retry, the second partition has got records 41 minutes ahead of the first")
		}
	})
}

// The consumer is in the middle of a topic without a drift, which is no replay in step.
func TestAReplayAfterOtherColdReadsWaitsForItsPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStepper(t, minutes(100), minutes(100), minutes(100))
		s.drift = 0
		s.step(0, 0)
		<-time.After(index.Patience)

		if s.drift, s.mayGrow = time.Minute, true; s.step(leftOut, leftOut, 50) {
			t.Error("the first partition of a replay has got records before the others could join")
		}
	})
}

// The first and the last partition have been in a fetch together. That still counts once the last has met an older one.
func TestAPartitionThatIsLeftOutStaysInItsCompany(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStepper(t, minutes(100), minutes(100), minutes(100))
		s.step(leftOut, 0)
		s.step(0, leftOut, 0)

		for offset := int64(1); s.step(leftOut, offset, offset); offset++ {
			if offset > 10 {
				t.Fatal("the others have run away from the partition that is left out")
			}
		}
	})
}
