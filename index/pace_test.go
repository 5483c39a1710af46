package index_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/tiering/format"
	"thermocline/tiering/object/faulty"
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

// fetchAllPartitions makes the first fetch of a new consumer.
func (b *bucket) fetchAllPartitions(t *testing.T, f *index.Fetcher, maxBytes int) {
	req := index.FetchRequest{Consumer: f.NewConsumer(), MaxBytes: maxBytes, MinOne: true}
	for _, ref := range b.shard.Refs() {
		req.Reads = append(req.Reads, index.FetchRead{ReadRequest: index.ReadRequest{Partition: b.partition(ref), MaxBytes: 1 << 20}})
	}

	answers, _ := f.Fetch(t.Context(), req)
	for _, answer := range answers {
		if answer.Data != nil {
			answer.Data.Release()
		}
	}
}

// Everything is cached, so only the rests take time on the test's own clock.
func TestAFetchOfManyPartitionsRestsOnlyUnderAPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := fillSegments(t, 1, 1, index.StepsPerSlice, func(format.PartitionRef, int64) batch.Batch { return plain(10) })
		r := b.reader(t, index.Options{})
		f := index.NewFetcher(r)
		defer f.Close()

		expectRests := func(expected int) {
			began := time.Now()
			b.fetchAllPartitions(t, f, 8<<20)
			if rests := int(time.Since(began) / index.Rest); rests != expected {
				t.Errorf("at a pace of %d, expected %d rests, found %d", r.Pace().Load(), expected, rests)
			}
		}

		expectRests(0)
		r.Pace().Store(1 << 30)
		expectRests(3) // The look-ups, the reads and the cuts are a slice each.
	})
}

// Other wide fetches would wait with it: for its rests, for the index, and for its records.
func TestAFetchHoldsNoProcessorWhileItWaitsOrAfterwards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// Some of the last partitions are looked up only for read-ahead.
		const partitions, maxBytes = index.EstimatesMax + 10, 16 << 10
		b := fillSegments(t, 1, 1, partitions, func(format.PartitionRef, int64) batch.Batch { return plain(10) })
		slow := faulty.New(b.mem, 1)
		slow.SetLink(faulty.Link{FirstByte: 100 * time.Millisecond})

		r := newReader(t, slow, index.Options{})
		r.Pace().Store(1 << 30)
		f := index.NewFetcher(r)
		defer f.Close()

		var done atomic.Bool
		go func() {
			b.fetchAllPartitions(t, f, maxBytes)
			done.Store(true)
		}()

		held := false
		for !done.Load() {
			<-time.After(index.Rest)
			synctest.Wait()
			held = held || f.HoldsProcessor()
		}
		if held {
			t.Error("it has held a processor without using it")
		}
	})
}
