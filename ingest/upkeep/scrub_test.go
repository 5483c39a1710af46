package upkeep

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/replica"
	"thermocline/metadata"
	"thermocline/metadata/memory"
	"thermocline/tiering"
)

func TestOnlyAStoreThatHasMovedIsScrubbedAtOnce(t *testing.T) {
	for _, moved := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			view, err := metadata.OpenView(t.Context(), memory.New(), metadata.ViewOptions{})
			if err != nil {
				t.Fatal(err)
			}
			defer view.Close()

			// A scrub begins by asking for the sealer. It ends there, since this shard has no state.
			began := make(chan time.Time, 1)
			sealer := func(metadata.ShardID) (*tiering.Sealer, bool) {
				began <- time.Now()
				runtime.Goexit()
				return nil, false
			}
			ready := func(context.Context) bool { return true }
			u := New(Options{View: view, Ready: ready, Sealer: sealer, ScrubInterval: time.Hour, StoreMoved: moved})

			start := time.Now()
			go u.ScrubNowAndThen(t.Context(), &replica.Replica{ID: 1}, 1)
			if waited := (<-began).Sub(start); (waited == 0) != moved {
				t.Errorf("the store has moved: %v; the first scrub began after %v", moved, waited)
			}
		})
	}
}
