package index_test

import (
	"context"
	"math/rand"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/tiering/format"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
)

// stamped is a batch of one record.
type stamped struct {
	minute int64
	bytes  int
}

// minutes returns a batch of 2 kB for each of so many.
func minutes(n int64) (all []stamped) {
	for minute := range n {
		all = append(all, stamped{minute, 2000})
	}
	return all
}

// stampedWorld has these partitions in one segment, and a drift of five minutes.
func stampedWorld(t *testing.T, partitions ...[]stamped) *replayWorld {
	w := &replayWorld{t: t, rng: rand.New(rand.NewSource(1)), step: 60_000, maxBytes: 1 << 20, partitionBytes: 1 << 20, maxWait: time.Minute}
	w.drift = 5 * time.Minute
	w.bucket = &bucket{shard: tieringtest.New(1), mem: memory.New(memory.Options{})}
	sealer := w.startSealer()
	defer sealer.Stop()

	for i, batches := range partitions {
		p := &replayed{ref: format.PartitionRef(i)}
		for _, x := range batches {
			b := batch.NewBuilder(batch.BuilderOptions{}).Add(x.minute*w.step, nil, make([]byte, x.bytes)).Build()
			w.shard.Append([]format.PartitionRef{p.ref}, func(format.PartitionRef, int64) batch.Batch { return b })
			p.times = append(p.times, x.minute*w.step)
		}
		p.batches, w.parts = w.shard.Partition(p.ref).Batches, append(w.parts, p)
	}

	if err := sealer.Roll(t.Context()); err != nil {
		t.Fatal(err)
	}
	return w
}

func everyPartition(*replayed) bool { return true }

func TestOneLateTimestampBesideALargeBatch(t *testing.T) {
	for large := 49; large <= 51; large++ {
		synctest.Test(t, func(t *testing.T) {
			odd := minutes(200)
			odd[50].minute, odd[large].bytes = 100_000, 200_000

			w := stampedWorld(t, odd, minutes(200))
			w.trouble, w.odd = wildTimestamps, w.parts[0]
			w.odd.times[50] = 50 * w.step
			if err := w.replay(w.readFrom(w.mem, index.Options{}), everyPartition); err != nil {
				t.Errorf("batch %d is large: %v", large, err)
			}
		})
	}
}

func TestAPausedPartitionBesideOneWithoutTimestamps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		timeless := minutes(3)
		for i := range timeless {
			timeless[i].minute = -1
		}

		w := stampedWorld(t, minutes(100), minutes(100), timeless)
		w.trouble, w.odd = pausedPartition, w.parts[0]
		consumer := w.readFrom(w.mem, index.Options{})

		for began := time.Now(); !w.parts[1].ended(); w.parts[2].at = 0 {
			if err := w.fetch(consumer); err != nil || time.Since(began) > index.Patience+time.Second {
				t.Fatalf("after %v at batch %d: %v", time.Since(began), w.parts[1].at, err)
			}
		}
	})
}

// A reader gets each replay's partitions one after the other, not only those of the first.
func TestASecondReplayWaitsForItsPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := stampedWorld(t, minutes(100), minutes(100))
		w.trouble, w.odd = lateJoiner, w.parts[0]
		consumer := w.readFrom(w.mem, index.Options{})

		for range 3 {
			w.began, w.parts[0].at, w.parts[1].at = time.Now(), 0, 0
			if err := w.replay(consumer, everyPartition); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// The wait for records that nobody wants any more does not make their partition late.
func TestASeekAfterAReadThatWasLeftBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := stampedWorld(t, minutes(2000), minutes(2000))
		slow := faulty.New(w.mem, 1)
		slow.SetLink(faulty.Link{FirstByte: 100 * time.Millisecond, BytesPerSecond: 80 << 20})
		consumer := w.readFrom(slow, index.Options{})

		read := index.FetchRead{ReadRequest: index.ReadRequest{Partition: w.partition(0), Offset: 1, MaxBytes: 1}, MaxDrift: w.drift}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		w.fetcher.Fetch(ctx, index.FetchRequest{Consumer: consumer, MaxBytes: 1, MinOne: true, Reads: []index.FetchRead{read}})
		<-time.After(2 * index.Patience)

		// Another consumer has brought the second partition's records into the cache.
		data, err := w.reader.Read(t.Context(), index.ReadRequest{Partition: w.partition(1), Offset: 1900, MinOne: true})
		if err != nil {
			t.Fatal(err)
		}
		data.Release()

		w.parts[0].at, w.parts[1].at = 1500, 1900
		if err := w.replay(consumer, everyPartition); err != nil {
			t.Fatal(err)
		}
	})
}

// The cache has no room for several batches of each partition.
func TestLargeBatchesAreFetchedOnce(t *testing.T) {
	for _, tc := range []struct {
		partitions, bytes int
		drift             time.Duration
	}{{16, 2_000_000, 0}, {16, 1_300_000, time.Minute}, {8, 700_000, time.Minute}, {16, 600_000, time.Minute}} {
		synctest.Test(t, func(t *testing.T) {
			const batches = 4
			large := minutes(batches)
			for i := range large {
				large[i].bytes = tc.bytes
			}

			w := stampedWorld(t, slices.Repeat([][]stamped{large}, tc.partitions)...)
			w.drift = tc.drift
			consumer := w.readFrom(w.mem, index.Options{DataBytes: 16 << 20})
			if err := w.replay(consumer, everyPartition); err != nil {
				t.Fatal(err)
			}

			if fetched, bytes := w.reader.Stats().GetBytes, int64(tc.partitions*batches*tc.bytes); fetched > bytes*3/2 {
				t.Errorf("%+v: %d bytes were fetched for %d", tc, fetched, bytes)
			}
		})
	}
}

// sarama's consumers may share a client, and then take turns on its connection.
func TestConsumersOnOneConnectionDoNotWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := stampedWorld(t, minutes(100), minutes(100), minutes(1000)[900:], minutes(1000)[900:])
		consumer, both := w.readFrom(w.mem, index.Options{}), w.parts

		for i := range 6 {
			w.parts = both[i%2*2:][:2]
			before := w.progress()
			if err := w.fetch(consumer); err != nil || w.progress() == before {
				t.Fatalf("fetch %d has brought nothing: %v", i, err)
			}
		}
	})
}
