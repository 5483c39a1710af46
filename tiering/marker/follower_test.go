package marker

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// A starting reader probes for several checkpoints that do not exist, and has a few seconds for all of them.
func TestAReaderDoesNotWaitForTheNextPollToCallAnObjectMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, next := memory.New(memory.Options{}), memory.New(memory.Options{})
		f := NewFollower(FollowerOptions{Old: old, Next: next, ReadOnly: true, Logger: slog.New(slog.DiscardHandler)})

		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go f.Run(ctx)

		began := time.Now()
		_, err := f.Store(old, next).Head(ctx, "c/absent")
		if waited := time.Since(began); !errors.Is(err, object.ErrNotFound) || waited > 0 {
			t.Errorf("expected a missing object without a pause, found %v after %v", err, waited)
		}
	})
}
