package disk

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

func (w *world) restartWithRecentUploads() {
	w.stop()
	w.recent = true
	w.start(w.mem)
}

// The segment may have been deleted while its fill waited for the disk.
func TestALeaseBeginsWhenTheStoreHadTheSegment(t *testing.T) {
	inWorld(t, 64<<20, func(w *world) {
		w.restartWithRecentUploads()
		fill := w.fill(sealed, 1, 0, 100)
		w.pass(lease / 3)

		w.Offer(fill)
		w.pass(lease / 3)
		w.expectFiles("within the lease", 1)

		w.pass(lease / 3)
		w.expectFiles("one lease after the upload", 0)
	})
}

// The segment is deleted while the response to a HEAD is on its way, and then the store goes away.
func TestARenewedLeaseBeginsWithTheRequest(t *testing.T) {
	inWorld(t, 64<<20, func(w *world) {
		const short = time.Minute
		deleted := make(chan struct{})
		head := func(ctx context.Context, _ string) error {
			if w.away.Swap(true) {
				return object.ErrUnavailable
			}
			close(deleted)
			sleep.For(ctx, headWithin-time.Second)
			return nil
		}

		w.stop()
		w.Cache = Open(Options{FS: w.fs, Dir: dir, Bytes: w.limit, Lease: short}, Store{Head: head}, slog.New(slog.DiscardHandler))
		w.pass(time.Second)
		w.put(sealed, 1, 0, 100)

		<-deleted
		w.pass(short * 3 / 4)
		w.expectFiles("within the renewed lease", 1)

		w.pass(short / 4)
		w.expectFiles("one lease after the deletion", 0)
	})
}

// Nothing tells how long the broker was down, so the files may be of segments that were erased long ago.
func TestRecentUploadsAreAskedForOnceAfterAStart(t *testing.T) {
	inWorld(t, 64<<20, func(w *world) {
		w.restartWithRecentUploads()
		w.put(sealed, 1, 0, 100)
		w.put(sealed, 2, 0, 100)

		w.deleted.Store(key(1), true)
		w.restartWithRecentUploads()
		w.expectFiles("after the start", 1)
		if n := w.read(2, 0, 100); n != 100 || w.Overdue() > 0 {
			w.t.Errorf("expected the other upload and nothing overdue, found %d bytes and %v", n, w.Overdue())
		}

		w.pass(lease)
		w.expectFiles("one lease later", 0)
		if n := w.heads.Load(); n != 2 {
			w.t.Errorf("expected 2 requests, found %d", n)
		}
	})
}
