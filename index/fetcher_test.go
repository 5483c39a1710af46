package index_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/tiering/format"
	"thermocline/tiering/object/faulty"
	"thermocline/wal/batch"
)

// expectNothingHeld lets the reads end that nobody has come back for.
func (w *replayWorld) expectNothingHeld() {
	w.t.Helper()
	<-time.After(10 * time.Minute)
	if pinned, copied := w.reader.InUse(); pinned != 0 || copied != 0 {
		w.t.Errorf("%d bytes of the cache are still held, and %d charged for copies", pinned, copied)
	}
}

func TestAConsumerThatLeavesBeforeItsRecordsComeHoldsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := historyOf(t, 8, 3)
		w.maxWait = time.Millisecond
		slow := faulty.New(w.mem, 1)
		slow.SetLink(faulty.Link{FirstByte: 100 * time.Millisecond, BytesPerSecond: 80 << 20})

		if err := w.fetch(w.readFrom(slow, index.Options{})); err != nil || w.fetcher.Waiting() == 0 {
			t.Fatalf("expected reads that wait, found %d and the error %v", w.fetcher.Waiting(), err)
		}
		w.expectNothingHeld()
	})
}

// Streams are counted in periods of 10 s, and the consumers here read in one, two or three of those.
func TestAConsumerThatHasLeftTakesNoShares(t *testing.T) {
	for _, pauses := range [][]time.Duration{{0}, {10}, {10, 0}, {10, 10}, {10, 10, 0}, {20, 0}} {
		synctest.Test(t, func(t *testing.T) {
			w := historyOf(t, 8, 3)
			leaving := w.readFrom(w.mem, index.Options{})
			staying := w.fetcher.NewConsumer()
			fetch := func(consumer uint64) {
				for _, p := range w.parts {
					p.at, p.turns = 0, 0
				}
				if err := w.fetch(consumer); err != nil {
					t.Fatal(err)
				}
			}

			for _, seconds := range pauses {
				fetch(leaving)
				fetch(staying)
				<-time.After(seconds * time.Second)
			}
			before := w.reader.Stats().Streams
			w.fetcher.Leave(leaving)

			if after := w.reader.Stats().Streams; before != 16 || after != 8 {
				t.Errorf("pauses %d: expected 16 streams and then 8, found %d and %d", pauses, before, after)
			}
		})
	}
}

func TestReadAheadStopsWhenItsConsumerLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const connections = 2
		w := historyOf(t, 8, 70)
		w.maxBytes = 600 << 10
		slow := faulty.New(w.mem, 1)
		slow.SetLink(faulty.Link{FirstByte: 10 * time.Millisecond})

		consumer := w.readFrom(slow, index.Options{Connections: connections})
		for w.progress() == 0 {
			if err := w.fetch(consumer); err != nil {
				t.Fatal(err)
			}
		}
		w.fetcher.Leave(consumer)

		before := w.reader.Stats().Gets
		<-time.After(time.Minute)
		if more := w.reader.Stats().Gets - before; more > connections {
			t.Errorf("%d GETs have ended after the consumer left, expected only the %d that were under way", more, connections)
		}
	})
}

func TestPartitionsThatHaveFailedHoldNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := historyOf(t, 8, 3)
		w.trouble, w.objects = lostObject, faulty.New(w.mem, 1)
		consumer := w.readFrom(w.objects, index.Options{})

		if w.begin(); w.replay(consumer, w.untouched) != nil || w.fetch(consumer) != nil {
			t.Fatal("the lost object has stopped other records")
		}
		w.objects.SetObject(format.ObjectKey(cluster, w.ill), faulty.Ailment{})
		if err := w.replay(consumer, func(*replayed) bool { return true }); err != nil {
			t.Fatal(err)
		}
		w.expectNothingHeld()
	})
}

func TestTheCopiesOfResponsesAreGivenBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := historyOf(t, 1, 20)
		w.readFrom(w.mem, index.Options{DataBytes: 4 << 20})
		p := w.parts[0]

		var unsent []*index.Data
		copies := 0
		for i := 0; i < len(p.batches); i += 15 {
			data, err := w.reader.Read(t.Context(), index.ReadRequest{Partition: w.partition(p.ref), Offset: p.batches[i].BaseOffset(), MinOne: true})
			if err != nil {
				t.Fatal(err)
			}
			if cached := data.Pieces; &data.ForResponse(cached)[0][0] != &cached[0][0] {
				copies++
			}
			unsent = append(unsent, data)
		}

		if copies == 0 {
			t.Error("no response has got a copy")
		}
		for _, data := range unsent {
			data.Release()
		}
		w.expectNothingHeld()
	})
}

// slowSource takes a second for a read. It has one batch at each offset, and tells who asks of an aborted transaction.
type slowSource struct{}

func (slowSource) Read(ctx context.Context, req index.ReadRequest) (*index.Data, error) {
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(time.Second):
	}

	b := batch.NewBuilder(batch.BuilderOptions{BaseOffset: req.Offset}).Add(1, nil, nil).Build()
	data := &index.Data{Pieces: [][]byte{b}, Bytes: len(b), NextOffset: req.Offset + 1}
	if req.Committed {
		data.Aborted = []format.AbortedTransaction{{FirstOffset: req.Offset, LastOffset: 99}}
	}
	return data, nil
}

// A fetch leaves a read behind, and the consumer's next one asks for something else.
func TestAReadThatWaitsServesOnlyTheSameRequest(t *testing.T) {
	for _, next := range []index.ReadRequest{{Offset: 4}, {Offset: 6}, {Offset: 5, Committed: true}} {
		synctest.Test(t, func(t *testing.T) {
			fetcher := index.NewFetcher(slowSource{})
			defer fetcher.Close()
			consumer := fetcher.NewConsumer()

			fetch := func(read index.ReadRequest, maxWait time.Duration) *index.Data {
				ctx, cancel := context.WithTimeout(t.Context(), maxWait)
				defer cancel()
				read.Partition, read.MaxBytes = index.Partition{Manifest: &format.Manifest{}, TieredEnd: 100}, 1<<20
				answers, _ := fetcher.Fetch(ctx, index.FetchRequest{Consumer: consumer, MaxBytes: 1 << 20, Reads: []index.FetchRead{{ReadRequest: read}}})
				return answers[0].Data
			}

			fetch(index.ReadRequest{Offset: 5}, time.Millisecond)
			if got := fetch(next, time.Minute); got == nil || got.NextOffset != next.Offset+1 || (len(got.Aborted) > 0) != next.Committed {
				t.Errorf("offset %d, committed %v: found %+v", next.Offset, next.Committed, got)
			}
		})
	}
}

// firstFails has no records of partition 0.
type firstFails struct{ compacted }

func (s firstFails) Read(ctx context.Context, req index.ReadRequest) (*index.Data, error) {
	if req.Partition.Ref == 0 {
		return nil, format.ErrCorrupt
	}
	return s.compacted.Read(ctx, req)
}

// A response has room for one partition, and the one that fails is first in line.
func TestAPartitionThatIsTriedAgainTakesNoRoomFromTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fetcher := index.NewFetcher(firstFails{newCompacted(t, 1)})
		defer fetcher.Close()

		req := index.FetchRequest{Consumer: fetcher.NewConsumer(), MaxBytes: 1, MinOne: true}
		for ref := range format.PartitionRef(2) {
			p := index.Partition{Manifest: &format.Manifest{}, Ref: ref, TieredEnd: 100}
			req.Reads = append(req.Reads, index.FetchRead{ReadRequest: index.ReadRequest{Partition: p, MaxBytes: 1}})
		}

		fetcher.Fetch(t.Context(), req)
		<-time.After(index.Patience)
		if answers, _ := fetcher.Fetch(t.Context(), req); answers[0].Err == nil || answers[1].Data == nil {
			t.Errorf("expected an error and the other's records, found %+v", answers)
		}
	})
}

// brod skips an offset if its wait of 10 s ends without records and without an error.
func TestAnObjectThatHangsFailsWithinTenSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := historyOf(t, 1, 3)
		w.trouble, w.objects = hangingObject, faulty.New(w.mem, 1)
		consumer := w.readFrom(w.objects, index.Options{})
		w.ill = w.objectOf(w.odd, 0)
		w.objects.SetObject(format.ObjectKey(cluster, w.ill), faulty.Ailment{Hangs: true})

		read := index.FetchRead{ReadRequest: index.ReadRequest{Partition: w.partition(0), MaxBytes: 1}}
		for began := time.Now(); time.Since(began) < 9900*time.Millisecond; <-time.After(100 * time.Millisecond) {
			answers, _ := w.fetcher.Fetch(t.Context(), index.FetchRequest{Consumer: consumer, MaxBytes: 1, MinOne: true, Reads: []index.FetchRead{read}})
			if answers[0].Err != nil {
				return
			}
		}
		t.Error("expected an error")
	})
}
