package disk

import (
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/vfs"
)

// queueLength is how many small uploads the queue takes.
const queueLength = SealedQueueBytes / chargeMin

func (w *world) get(ctx context.Context, key string, p []byte) error {
	w.gets.Add(1)
	if w.away.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	if _, gone := w.deleted.Load(key); gone {
		return object.ErrNotFound
	}

	name, err := format.ParseName(key)
	copy(p, contents(int(name.Number), 0, len(p)))
	if w.damages.Load() {
		p[0]++
	}
	return err
}

// burst offers a disk that hangs so many uploads more than the queue takes. The disk goes on when resume is called.
func (w *world) burst(beyond int) (resume func()) {
	resumed := make(chan struct{})
	w.fs.SetJudge(func(vfs.Op) error { <-resumed; return nil })

	for segment := range queueLength + beyond {
		w.Offer(w.fill(sealed, segment, 0, 100))
	}
	return func() { close(resumed) }
}

func (w *world) expectGets(when string, want int64) {
	w.t.Helper()
	if found := w.gets.Load(); found != want {
		w.t.Errorf("%s: expected %d GETs, found %d", when, want, found)
	}
}

func TestSkippedUploadsAreBackfilledOnceTheDiskHasTime(t *testing.T) {
	inWorld(t, 1<<30, func(w *world) {
		resume := w.burst(10)
		w.pass(time.Minute)
		w.expectGets("while the queue is full", 0)

		resume()
		w.pass(5 * time.Second)
		w.expectGets("afterwards", 10)
		for segment := range queueLength + 10 {
			if w.read(segment, 0, 100) != 100 {
				w.t.Errorf("segment %d is not in the cache", segment)
			}
		}
	})
}

func TestABackfillWaitsForTheEndOfABurst(t *testing.T) {
	inWorld(t, 1<<30, func(w *world) {
		w.burst(1)()
		w.pass(backfillPause / 2)
		w.expectGets("right after an upload was skipped", 0)

		w.pass(backfillPause)
		w.expectGets("after the pause", 1)
	})
}

func TestABackfillTakesOnlyTheNewestThatFit(t *testing.T) {
	inWorld(t, 20*chargeMin, func(w *world) {
		w.burst(50)()
		w.pass(time.Minute)

		w.expectGets("with room for 20", 10)
		for segment := queueLength + 40; segment < queueLength+50; segment++ {
			if w.read(segment, 0, 100) != 100 {
				w.t.Errorf("segment %d is not in the cache", segment)
			}
		}
	})
}

func TestABackfillDoesNotExtendALease(t *testing.T) {
	for hangs, gets := range map[time.Duration]int64{lease / 4: 1, lease * 3 / 4: 0} {
		inWorld(t, 1<<30, func(w *world) {
			w.stop()
			w.recent = true
			w.start(w.mem)

			resume := w.burst(1)
			w.pass(hangs)
			resume()

			w.pass(lease - hangs)
			w.expectGets("after "+hangs.String(), gets)
			w.expectFiles("one lease after the upload", 0)
		})
	}
}

func TestAFailedBackfillCostsOnlyItsUpload(t *testing.T) {
	faults := map[string]func(w *world){
		"deleted": func(w *world) { w.deleted.Store(key(queueLength+1), true) },
		"damaged": func(w *world) { w.damages.Store(true) },
		"hanging": func(w *world) { w.away.Store(true) },
	}

	for name, begin := range faults {
		inWorld(t, 1<<30, func(w *world) {
			begin(w)
			w.burst(2)()
			w.pass(backfillPause * 3 / 2)
			w.expectGets(name, 1)

			w.put(sealed, 1000, 0, 100)
			w.expectFiles(name+", with a new upload", queueLength+1)

			w.damages.Store(false)
			w.away.Store(false)
			w.pass(2 * backfillWithin)
			w.expectFiles(name+", after the fault", queueLength+2)
			if failures := w.Stats().Failures; failures > 0 {
				w.t.Errorf("%s: expected no failure of the disk, found %d", name, failures)
			}
		})
	}
}

func TestOnlyAnUploadThatFitsTheQueueIsBackfilled(t *testing.T) {
	for size, gets := range map[int64]int64{SealedQueueBytes: 1, SealedQueueBytes + 1: 0} {
		inWorld(t, 1<<40, func(w *world) {
			resume := w.burst(0)
			fill := w.fill(sealed, 1000, 0, 100)
			fill.Body = io.NewSectionReader(fill.Body, 0, size)
			w.Offer(fill)
			w.deleted.Store(fill.Key, true)

			resume()
			w.pass(time.Minute)
			w.expectGets(fmt.Sprint(size, " bytes"), gets)
		})
	}
}

func TestTheBacklogIsBounded(t *testing.T) {
	inWorld(t, 1<<40, func(w *world) {
		w.burst(skippedMax + 10)()
		w.pass(lease / 3)
		w.expectGets("after a long burst", skippedMax)
	})
}

func TestTheOldestUploadGoesFirstThoughItWasWrittenLast(t *testing.T) {
	inWorld(t, 4*chargeMin, func(w *world) {
		for age := range 4 {
			fill := w.fill(sealed, age, 0, 100)
			fill.Stored = fill.Stored.Add(-time.Duration(age) * time.Second)
			w.Offer(fill)
		}
		w.put(sealed, 9, 0, 100)

		if newest, oldest := w.read(0, 0, 100), w.read(3, 0, 100); newest != 100 || oldest != 0 {
			w.t.Errorf("expected the newest upload and not the oldest, found %d and %d bytes of them", newest, oldest)
		}
	})
}
