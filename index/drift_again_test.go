package index_test

import (
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
)

// It has caught up once and has fallen behind again, so it goes on at the very offset where it stood.
func TestAReplayAfterOneThatHasEndedWaitsForItsPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStepper(t, minutes(100), minutes(100))
		s.step(0, 0)

		last := index.FetchRequest{Consumer: s.consumer, MaxBytes: 1 << 20, MinOne: true}
		read := index.ReadRequest{Partition: s.partition(1), Offset: 1, UpTo: 2, MaxBytes: 3000}
		last.Reads = append(last.Reads, index.FetchRead{ReadRequest: read, MaxDrift: s.drift})
		answers, _ := s.fetcher.Fetch(t.Context(), last)
		if answers[0].Data == nil {
			t.Fatalf("expected the second partition's last batch, found %+v", answers[0])
		}
		answers[0].Data.Release()

		<-time.After(time.Minute)
		if s.mayGrow = true; s.step(leftOut, 2) {
			t.Error("the second partition has got records before the first has joined")
		}
	})
}

// An application reads a topic of one partition, such as its settings, before it begins.
func TestAReplayAfterASinglePartitionWaitsForItsPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStepper(t, minutes(100), minutes(100), minutes(100))
		drift := s.drift

		s.drift = 0
		s.step(0, leftOut, leftOut)
		<-time.After(5 * time.Second)

		s.drift, s.mayGrow = drift, true
		if s.step(leftOut, 0, 0) {
			t.Error("the first partitions have got records before the others could join")
		}
	})
}
