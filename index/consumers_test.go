package index_test

import (
	"bytes"
	"context"
	"errors"
	"math/rand"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
)

// historyOf writes a history in which the records of one step have 30 kB or more, if all partitions have one.
func historyOf(t *testing.T, partitions, segments int) *replayWorld {
	for seed := int64(0); ; seed++ {
		w := &replayWorld{t: t, rng: rand.New(rand.NewSource(seed)), step: 60_000, maxBytes: 1 << 20, partitionBytes: 1 << 20, maxWait: time.Minute}
		w.bucket = &bucket{shard: tieringtest.New(1), mem: memory.New(memory.Options{})}
		if w.write(partitions, segments); w.bytes > 2<<20 {
			return w
		}
	}
}

func (w *replayWorld) readFrom(store object.Store, o index.Options) (consumer uint64) {
	w.reader = newReader(w.t, store, o)
	w.fetcher = index.NewFetcher(w.reader)
	w.t.Cleanup(w.fetcher.Close)
	return w.fetcher.NewConsumer()
}

// A consumer that seeks to the beginning of all partitions is not taken for one that retries a record.
func TestAReplayThatBeginsAgainStaysInStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := historyOf(t, 8, 3)
		w.drift = time.Minute
		consumer := w.readFrom(w.mem, index.Options{})

		for range 4 {
			for slices.ContainsFunc(w.parts, func(p *replayed) bool { return p.at < 2 }) {
				if err := w.fetch(consumer); err != nil {
					t.Fatal(err)
				}
				<-time.After(time.Second)
			}
			for _, p := range w.parts {
				p.at = 0
			}
		}
	})
}

func TestPartitionsThatAreFetchedSinglyDoNotWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := historyOf(t, 8, 3)
		consumer := w.readFrom(w.mem, index.Options{})

		for i, p := range w.parts {
			at := min(i, 1) * (len(p.batches) - 1)
			read := index.ReadRequest{Partition: w.partition(p.ref), Offset: p.batches[at].BaseOffset(), MaxBytes: 1}
			req := index.FetchRequest{Consumer: consumer, MaxBytes: 1, MinOne: true, Reads: []index.FetchRead{{ReadRequest: read, MaxDrift: time.Minute}}}

			answers, _ := w.fetcher.Fetch(t.Context(), req)
			if answers[0].Data == nil {
				t.Fatalf("partition %d has got nothing: %v", p.ref, answers[0].Err)
			}
			answers[0].Data.Release()
		}
	})
}

// Each response has a little of one object, and none is read by its client.
func TestUnsentResponsesLeaveRoomInTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := historyOf(t, 1, 20)
		w.readFrom(w.mem, index.Options{DataBytes: 4 << 20})
		p := w.parts[0]

		responses := map[int][][]byte{}
		for i := 0; i < len(p.batches); i += 15 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			data, err := w.reader.Read(ctx, index.ReadRequest{Partition: w.partition(p.ref), Offset: p.batches[i].BaseOffset(), MinOne: true})
			cancel()
			if err != nil {
				t.Fatalf("with %d responses under way: %v", len(responses), err)
			}

			responses[i] = data.ForResponse(data.Pieces)
			t.Cleanup(data.Release)
		}

		for i, pieces := range responses {
			if !bytes.Equal(bytes.Join(pieces, nil), p.batches[i]) {
				t.Errorf("batch %d is not what was written", i)
			}
		}
	})
}

// Each partition has a GET's worth in a row, and the cache has room for a third of that.
func TestLongRowsInASmallCacheAreFetchedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &replayWorld{t: t, rng: rand.New(rand.NewSource(1)), step: 60_000, maxBytes: 1 << 20, partitionBytes: 1 << 20, maxWait: time.Second}
		w.bucket = &bucket{shard: tieringtest.New(1), mem: memory.New(memory.Options{})}
		for ref := range format.PartitionRef(12) {
			w.parts = append(w.parts, &replayed{ref: ref})
		}

		sealer := w.startSealer()
		defer sealer.Stop()
		for step := range 64 {
			for _, p := range w.parts {
				w.append(p, step, 48<<10)
			}
		}
		if err := errors.Join(sealer.Roll(t.Context()), sealer.Settle(t.Context())); err != nil {
			t.Fatal(err)
		}

		consumer := w.readFrom(w.mem, index.Options{DataBytes: 16 << 20})
		if err := w.replay(consumer, func(*replayed) bool { return true }); err != nil {
			t.Fatal(err)
		}
		if fetched := w.reader.Stats().GetBytes; fetched > w.bytes*11/10 {
			t.Errorf("%d bytes were fetched for %d", fetched, w.bytes)
		}
	})
}

// badSpot is a store whose responses end at one position.
type badSpot struct {
	object.Store
	at int64
}

func (s badSpot) GetRange(ctx context.Context, key string, at int64, p []byte) (int, error) {
	n, err := s.Store.GetRange(ctx, key, at, p)
	if at <= s.at && s.at < at+int64(n) {
		return int(s.at - at), object.ErrUnavailable
	}
	return n, err
}

func TestOneUnreadableByteStopsOnePartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := historyOf(t, 60, 1)
		w.trouble = flakyStore // Errors are expected.
		consumer := w.readFrom(badSpot{w.mem, 1 << 20}, index.Options{})

		unfinished := len(w.parts)
		for began := time.Now(); unfinished > 1 && time.Since(began) < 20*time.Second; {
			if err := w.fetch(consumer); err != nil {
				t.Fatal(err)
			}

			unfinished = 0
			for _, p := range w.parts {
				if !p.ended() {
					unfinished++
				}
			}
		}

		if unfinished != 1 {
			t.Errorf("%d partitions have not been read to their end, expected 1", unfinished)
		}
	})
}

// compacted is a source whose batches have 100 offsets each, and a record at the first. Every third has none.
type compacted []batch.Batch

func newCompacted(t *testing.T, batches int64) (all compacted) {
	for i := range batches {
		builder := batch.NewBuilder(batch.BuilderOptions{})
		for range 100 {
			builder.Add(i*time.Hour.Milliseconds(), nil, make([]byte, 3000))
		}

		b, err := batch.Retain(builder.Build(), batch.KeepHorizon, func(r batch.Record) bool { return r.OffsetDelta == 0 && i%3 != 1 })
		if err != nil {
			t.Fatal(err)
		}
		b.Stamp(100*i, 0)
		all = append(all, b)
	}
	return all
}

func (c compacted) Read(_ context.Context, req index.ReadRequest) (*index.Data, error) {
	data := &index.Data{}
	for _, b := range c[req.Offset/100:] {
		if data.Bytes > 0 && data.Bytes+len(b) > req.MaxBytes {
			break
		}
		data.Pieces, data.Bytes, data.NextOffset = append(data.Pieces, b), data.Bytes+len(b), b.LastOffset()+1
	}
	return data, nil
}

// sarama goes on behind the last record that it has got, and by one offset if a response has none that is new.
func TestAConsumerThatGoesOnBehindTheLastRecord(t *testing.T) {
	const batches = 30
	for _, drift := range []time.Duration{0, time.Minute} {
		fetcher := index.NewFetcher(newCompacted(t, batches))
		t.Cleanup(fetcher.Close)
		consumer := fetcher.NewConsumer()

		for offset, fetches := int64(0), 0; offset <= 100*(batches-1); fetches++ {
			if fetches > batches {
				t.Fatalf("drift %v: %d fetches have got to offset %d", drift, fetches, offset)
			}

			read := index.ReadRequest{Partition: index.Partition{Manifest: &format.Manifest{}, TieredEnd: 100 * batches}, Offset: offset, MaxBytes: 1 << 20}
			req := index.FetchRequest{Consumer: consumer, MaxBytes: 1 << 20, MinOne: true, Reads: []index.FetchRead{{ReadRequest: read, MaxDrift: drift}}}
			answers, _ := fetcher.Fetch(t.Context(), req)

			offset++
			for _, b := range answers[0].Data.Pieces {
				if b := batch.Batch(b); b.Count() > 0 {
					offset = max(offset, b.BaseOffset()+1)
				}
			}
		}
	}
}
