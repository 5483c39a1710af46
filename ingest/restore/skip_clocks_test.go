package restore

import (
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/tiering/object/memory"
)

// Otherwise the skip would stand still, and two promotions would give out the same offsets.
func TestTheSkipGrowsIfEitherTheStoreOrTheCopierHasTheRightTime(t *testing.T) {
	for _, witness := range []string{"store", "copier"} {
		synctest.Test(t, func(t *testing.T) {
			behind := time.Duration(0)
			if witness == "store" {
				behind = time.Hour
			}

			f := newFormer(t)
			f.store = memory.New(memory.Options{Now: func() time.Time { return time.Now().Add(-behind) }})
			f.topic("kept", 1)
			f.cut()

			p := looked(t, f.store, time.Time{})
			if witness == "copier" {
				p.Copy = &storecopy.Point{AsOf: time.Now().Add(-time.Hour)}
			}

			skipped, err := p.SkipOffsets(t.Context(), Options{Store: f.store, Say: t.Logf}, SkipAuto)
			f.must(err)
			if expected := OffsetsToSkip(time.Now().Add(-time.Hour)); skipped < expected {
				t.Errorf("by the %s's clock: expected to skip %d offsets, found %d", witness, expected, skipped)
			}
		})
	}
}
