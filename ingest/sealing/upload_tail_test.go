package sealing

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// longTail is a shard whose tail is worth an upload.
type longTail struct{ tiering.Source }

func (longTail) Pending() (tiering.Pending, bool) {
	return tiering.Pending{Bytes: shortTail + 1, OldestIndex: 1, LastIndex: 1}, true
}

func (longTail) Seal(int64) (*format.SealRange, bool) {
	return &format.SealRange{First: 1, Last: 1}, true
}

func (longTail) Manifest() *format.Manifest { return &format.Manifest{} }

func TestATailIsNotWaitedForOnceUploadsFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := faulty.New(memory.New(memory.Options{}), 1)
		store.SetAway(true)

		sealer, err := tiering.Start(tiering.Options{
			Cluster: "c", Shard: 1, Term: 1, Source: longTail{}, Committer: committer{}, Store: store,
			TempDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		defer sealer.Stop()

		s := &Sealing{sealers: map[metadata.ShardID]*tiering.Sealer{1: sealer}}
		waits := func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()

			s.UploadTail(ctx, 1)
			return ctx.Err() != nil
		}

		if !waits() {
			t.Error("expected a wait before any upload has failed")
		}
		if waits() {
			t.Error("expected no wait after a failure")
		}
	})
}
