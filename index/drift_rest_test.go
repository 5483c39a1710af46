package index_test

import (
	"testing"
	"testing/synctest"
	"time"
)

// librdkafka rests while its queue is full, and may then ask for the partition that is ahead alone.
func TestARestOfTheConsumerIsNoAbsenceOfItsPartitions(t *testing.T) {
	for _, rest := range []time.Duration{time.Second, 3 * time.Second, 10 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			s := newStepper(t, minutes(100), minutes(100))
			s.step(0, 50)

			for fetch := range 4 {
				if <-time.After(rest); s.step(leftOut, 50) {
					t.Fatalf("with rests of %v, fetch %d has got records 49 minutes ahead of the first partition", rest, fetch)
				}
			}
			if <-time.After(rest); !s.step(leftOut, 50) {
				t.Errorf("with rests of %v, a paused partition holds the other back for a fifth fetch", rest)
			}
		})
	}
}

func TestAnAbsentPartitionIsForgottenAfterAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStepper(t, minutes(100), minutes(100))
		s.step(0, 50)

		for fetch, want := range []bool{false, false, true} {
			if <-time.After(29 * time.Second); s.step(leftOut, 50) != want {
				t.Errorf("fetch %d: expected records: %v", fetch, want)
			}
		}
	})
}

// Nobody waits for the first partition while the second reads up to the drift.
func TestAnAbsenceCountsOnlyWhileAPartitionIsHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStepper(t, minutes(100), minutes(100))
		s.step(0, 0)

		for offset := int64(1); offset <= 5; offset++ {
			if <-time.After(time.Second); !s.step(leftOut, offset) {
				t.Fatalf("offset %d is within the drift, and has not come", offset)
			}
		}
		if <-time.After(time.Second); s.step(leftOut, 7) {
			t.Error("the second partition has got records beyond the drift")
		}
	})
}

// Java's consumer fetches ahead once before the application seeks back.
func TestARetryBetweenRestsStopsNoOtherPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rest = 6 * time.Second
		s := newStepper(t, minutes(100), minutes(100))
		s.step(0, 50)

		offset := int64(50)
		for range 10 {
			<-time.After(rest)
			s.step(0)
			s.step(1)

			if <-time.After(rest); s.step(leftOut, offset) {
				offset++
			}
		}

		if offset < 56 {
			t.Errorf("expected records in all but four of ten fetches, found them in %d", offset-50)
		}
	})
}
