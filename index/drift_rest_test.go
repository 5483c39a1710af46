package index_test

import (
	"testing"
	"testing/synctest"
	"time"
)

// librdkafka rests while its queue is full, and may then ask for the partition that is ahead alone.
func TestARestOfTheConsumerIsNoAbsenceOfItsPartitions(t *testing.T) {
	for _, rest := range []time.Duration{time.Second, 3 * time.Second, 30 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			s := newStepper(t, minutes(100), minutes(100))
			s.step(0, 50)

			for fetch := range 3 {
				if <-time.After(rest); s.step(leftOut, 50) {
					t.Fatalf("with rests of %v, fetch %d has got records 49 minutes ahead of the first partition", rest, fetch)
				}
			}
			if <-time.After(rest); !s.step(leftOut, 50) {
				t.Errorf("with rests of %v, a paused partition holds the other back for a fourth fetch", rest)
			}
		})
	}
}

func TestARetryBetweenRestsStopsNoOtherPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rest = 6 * time.Second
		s := newStepper(t, minutes(100), minutes(100))
		s.step(0, 50)

		offset := int64(50)
		for range 10 {
			<-time.After(rest)
			s.step(0)

			if <-time.After(rest); s.step(leftOut, offset) {
				offset++
			}
		}

		if offset < 58 {
			t.Errorf("expected records in all but two of ten fetches, found them in %d", offset-50)
		}
	})
}
