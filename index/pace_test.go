package index_test

import (
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// A burst of GETs, or megabytes that only wait in memory, would delay the producers that the pace protects.
func TestReadAheadKeepsToThePace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pace = 2 << 20
		b := fillSegments(t, 1, 400, 1, func(format.PartitionRef, int64) batch.Batch { return plain(64 << 10) })
		r := b.reader(t, index.Options{})
		r.Pace().Store(pace)

		req := index.ReadRequest{Partition: b.partition(0), MaxBytes: 100 << 10, MinOne: true}
		for range 32 {
			data, err := r.Read(t.Context(), req)
			if err != nil {
				t.Fatal(err)
			}
			req.Offset = data.NextOffset
			data.Release()
		}

		for range 100 {
			before := r.Stats().GetBytes
			<-time.After(100 * time.Millisecond) // on the test's own clock
			synctest.Wait()
			if n := r.Stats().GetBytes - before; n > pace {
				t.Fatalf("at a pace of %d bytes a second, %d were fetched in a tenth of one", pace, n)
			}
		}
		if n := r.Stats().GetBytes - r.Stats().Delivered; n < pace || n > 3*pace {
			t.Errorf("expected about two seconds of %d bytes ahead, found %d", pace, n)
		}
	})
}

// Everything is cached, so only the rests take time on the test's own clock.
func TestAFetchOfManyPartitionsRestsOnlyUnderAPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := fillSegments(t, 1, 1, 600, func(format.PartitionRef, int64) batch.Batch { return plain(10) })
		r := b.reader(t, index.Options{})
		f := index.NewFetcher(r)
		defer f.Close()

		req := index.FetchRequest{MaxBytes: 8 << 20, MinOne: true}
		for _, ref := range b.shard.Refs() {
			req.Reads = append(req.Reads, index.FetchRead{ReadRequest: index.ReadRequest{Partition: b.partition(ref), MaxBytes: 1 << 20}})
		}

		for _, pace := range []int64{0, 1 << 30} {
			r.Pace().Store(pace)
			req.Consumer = f.NewConsumer()

			began := time.Now()
			answers, _ := f.Fetch(t.Context(), req)
			if took := time.Since(began); took > 0 != (pace > 0) {
				t.Errorf("at a pace of %d, the fetch has rested for %v", pace, took)
			}

			for _, answer := range answers {
				if answer.Data != nil {
					answer.Data.Release()
				}
			}
		}
	})
}
