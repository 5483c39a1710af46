package tiering_test

import (
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
)

// lackingASegment makes a run of eight records, a segment each, without the third one.
func lackingASegment(t *testing.T, shard *tieringtest.Shard, store object.Store, log io.Writer) (_ *tiering.Sealer, lost string) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	logger := slog.New(slog.NewTextHandler(log, nil))
	sealer, err := tiering.Start(tiering.Options{Cluster: "c", Shard: 1, Term: 1, Source: shard, Committer: shard, Store: store, Logger: logger})
	must(err)
	t.Cleanup(sealer.Stop)

	for i := range 8 {
		shard.Append([]format.PartitionRef{0}, func(_ format.PartitionRef, next int64) batch.Batch {
			return batch.NewBuilder(batch.BuilderOptions{BaseOffset: next}).Add(1000+next, nil, nil).Build()
		})
		must(sealer.Roll(t.Context()))

		if i == 2 {
			lost = shard.Manifest().LevelZero()[i].Key
			_, err := store.Delete(t.Context(), []string{format.ObjectKey("c", lost)})
			must(err)
		}
	}

	must(sealer.Settle(t.Context()))
	return sealer, lost
}

func TestAPurgeNamesTheSegmentsThatARunLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		sealer, lost := lackingASegment(t, tieringtest.New(1), memory.New(memory.Options{}), &log)

		log.Reset()
		if err := sealer.Reclaim(t.Context()); err != nil || !strings.Contains(log.String(), "not erased") || !strings.Contains(log.String(), lost) {
			t.Errorf("expected a warning that names %s, found %q: %v", lost, &log, err)
		}
	})
}

// Else no time behind a segment that was lost under 0.3.0 could ever be looked up.
func TestLostSegmentsOfOlderRunsGetTheirTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shard, store := tieringtest.New(1), memory.New(memory.Options{})
		sealer, _ := lackingASegment(t, shard, store, io.Discard)
		if err := sealer.ForgetLostTimes(t.Context()); err != nil {
			t.Fatal(err)
		}

		reader := index.NewReader(store, index.Options{Cluster: "c"})
		defer reader.Close()
		lookUp := func(ts int64) (index.Found, error) {
			found, _, err := reader.OffsetForTime(t.Context(), index.Partition{Manifest: shard.Manifest(), TieredEnd: 8}, 0, ts)
			return found, err
		}
		if found, err := lookUp(1006); !errors.Is(err, object.ErrNotFound) {
			t.Errorf("expected an error while the segment may have any time, found %+v: %v", found, err)
		}

		runs := sealer.Stats().Runs
		<-time.After(time.Hour / 2)
		if n := sealer.Stats().Runs - runs; n != 1 {
			t.Errorf("expected the run to be written once more, found %d times", n)
		}

		if found, err := lookUp(1003); err != nil || found.Offset != 3 {
			t.Errorf("expected offset 3, found %+v: %v", found, err)
		}
		if found, err := lookUp(1002); !errors.Is(err, object.ErrNotFound) {
			t.Errorf("expected an error for the lost record's time, found %+v: %v", found, err)
		}
	})
}

// A run that is too large to be written again gets an inner one above it, which lacks the timestamps too.
func TestAnInnerRunIsNotWrittenAgainForLostTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shard, store := tieringtest.New(1), memory.New(memory.Options{})
		sealer, _ := lackingASegment(t, shard, store, io.Discard)
		if err := sealer.ForgetLostTimes(t.Context()); err != nil {
			t.Fatal(err)
		}
		sealer.Stop()

		// Without a delay, the clock would stand still during an endless row of runs.
		slow := faulty.New(store, 1)
		slow.SetLink(faulty.Link{FirstByte: time.Second})

		tooFew := shard.Manifest().Runs[0].Size - 1
		sealer = start(t, tiering.Options{Cluster: "c", Shard: 1, Term: 2, Source: shard, Committer: shard, Store: slow, RunBytes: tooFew})

		<-time.After(time.Hour / 2)
		if n := sealer.Stats().Runs; n != 1 {
			t.Errorf("expected one inner run, found %d", n)
		}
	})
}
