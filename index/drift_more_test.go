package index_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// leftOut stands for the offset of a partition that a fetch does not name.
const leftOut = -1

// stepper is a consumer whose fetches a test makes one by one. A turn has one batch.
type stepper struct {
	*replayWorld
	consumer uint64
	mayGrow  bool
}

func newStepper(t *testing.T, partitions ...[]stamped) *stepper {
	w := stampedWorld(t, partitions...)
	return &stepper{replayWorld: w, consumer: w.readFrom(w.mem, index.Options{})}
}

// step fetches the partitions at these offsets, and tells whether the last of them has got records.
func (s *stepper) step(offsets ...int64) (served bool) {
	req := index.FetchRequest{Consumer: s.consumer, MaxBytes: 1 << 20, MinOne: true, MayGrow: s.mayGrow}
	for i, offset := range offsets {
		if offset != leftOut {
			read := index.ReadRequest{Partition: s.partition(format.PartitionRef(i)), Offset: offset, MaxBytes: 3000}
			req.Reads = append(req.Reads, index.FetchRead{ReadRequest: read, MaxDrift: s.drift})
		}
	}

	ctx, cancel := context.WithTimeout(s.t.Context(), s.maxWait)
	defer cancel()
	answers, _ := s.fetcher.Fetch(ctx, req)

	for _, a := range answers {
		if served = a.Data != nil; served {
			a.Data.Release()
		}
	}
	return served
}

// The application fails at the first partition's first record for half a minute.
func TestARetryThatGoesOnHoldsTheOthersOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pause = 100 * time.Millisecond
		s := newStepper(t, minutes(300), minutes(300))

		for offset, held := int64(0), time.Duration(0); offset < 300; <-time.After(pause) {
			if s.step(0, offset) {
				offset++
			} else if held += pause; held > index.Patience+time.Second {
				t.Fatalf("at offset %d the second partition has been held for %v in all", offset, held)
			}
		}
	})
}

// Nobody has waited for the third partition, so its leaving is no reason to let the second run away from the first.
func TestAPartitionThatLeavesUnmissedKeepsTheOthersInStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStepper(t, minutes(100), minutes(100), minutes(100))
		s.step(0, 0, 0)
		s.step(1, 1)
		<-time.After(index.Patience)
		s.step(2, 2)

		if s.step(leftOut, 50) {
			t.Error("the second partition has got records 47 minutes ahead of the first")
		}
	})
}

// Else a tool that reads a topic's partitions one after the other would wait a second for each.
func TestWhoFetchesPartitionsSinglyWaitsForMoreOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStepper(t, minutes(1), minutes(1))
		s.mayGrow = true
		s.step(0)
		<-time.After(time.Second)

		if !s.step(0) || !s.step(leftOut, 0) {
			t.Error("a partition still waits for others after a second")
		}
	})
}

func TestAReplayAfterOneThatWasGivenUpWaitsForItsPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStepper(t, minutes(100), minutes(100))
		s.step(0, 0)
		<-time.After(time.Minute)

		if s.mayGrow = true; s.step(leftOut, 50) {
			t.Error("the second partition has got records before the first has joined")
		}
	})
}

// The second partition's next batch is so large that it is a piece of its own.
func TestAPieceWithoutTimestampsDoesNotAgeTheBatchBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStepper(t, minutes(100), []stamped{{50, 2000}, {-1, 2 << 20}})

		for offset := range int64(5) {
			if s.step(offset, 0) {
				t.Fatalf("the second partition has got the minute 50, with the first at minute %d", offset)
			}
		}
	})
}

// firstHangs is a source that never has the records of the first partition.
type firstHangs struct{ index.Source }

func (s firstHangs) Read(ctx context.Context, req index.ReadRequest) (*index.Data, error) {
	if req.Partition.Ref != 0 {
		return s.Source.Read(ctx, req)
	}

	<-ctx.Done()
	return nil, ctx.Err()
}

// Each fetch leaves a read behind that has not ended, so nothing tells that the store is well.
func TestSeeksInAPartitionThatHangsDoNotProlongTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStepper(t, minutes(100), minutes(100))
		s.maxWait, s.fetcher = 500*time.Millisecond, index.NewFetcher(firstHangs{s.reader})
		defer s.fetcher.Close()
		s.consumer = s.fetcher.NewConsumer()

		for began, offset := time.Now(), int64(0); !s.step(offset, 0); offset++ {
			if waited := time.Since(began); waited > index.Patience+time.Second {
				t.Fatalf("the second partition has waited for %v", waited)
			}
		}
	})
}

// A turn begins with a whole batch and ends with a compacted one, for whose last offsets sarama comes back.
func TestWhoComesBackForTheEndOfATurnGetsWhatFollows(t *testing.T) {
	source := newCompacted(t, 4)
	whole := batch.NewBuilder(batch.BuilderOptions{})
	for range 100 {
		whole.Add(2*time.Hour.Milliseconds(), nil, nil)
	}
	source[0] = whole.Build()

	fetcher := index.NewFetcher(source)
	defer fetcher.Close()
	consumer := fetcher.NewConsumer()

	// The drift ends the first turn behind the batch at offset 200.
	for _, turn := range []struct{ offset, next int64 }{{0, 300}, {201, 400}} {
		read := index.ReadRequest{Partition: index.Partition{Manifest: &format.Manifest{}, TieredEnd: 400}, Offset: turn.offset, MaxBytes: 1 << 20}
		req := index.FetchRequest{Consumer: consumer, MaxBytes: 1 << 20, MinOne: true, Reads: []index.FetchRead{{ReadRequest: read, MaxDrift: time.Minute}}}

		if answers, _ := fetcher.Fetch(t.Context(), req); answers[0].Data.NextOffset != turn.next {
			t.Errorf("from offset %d: expected the batches below %d, found those below %d", turn.offset, turn.next, answers[0].Data.NextOffset)
		}
	}
}
