package erasure

import (
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

func promotedEraser(s *shard, store object.Store, at time.Time) *Eraser {
	e := eraser(s, store)
	e.o.Promoted = at
	return e
}

func TestWhatACopierHasKeptCountsUntilItIsScrubbed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, store, promoted := &shard{}, memory.New(memory.Options{}), time.Now()
		s.remove(3)

		e := promotedEraser(s, store, promoted)
		lead(t.Context(), e, time.Hour)
		if s.purges != runs {
			t.Fatalf("expected the other site's removals to be purged at once, found %d of %d runs done", s.purges, runs)
		}

		lead(t.Context(), e, held)
		s.collect(e)
		e = promotedEraser(s, store, promoted)
		lead(t.Context(), e, time.Hour)
		if e.Age() != time.Since(promoted) {
			t.Fatalf("expected the age %v before a scrub, found %v", time.Since(promoted), e.Age())
		}

		if err := e.Scrubbed(t.Context()); err != nil {
			t.Fatal(err)
		}
		e = promotedEraser(s, store, promoted)
		lead(t.Context(), e, time.Minute)
		if e.Age() != 0 || e.AwaitsScrub() {
			t.Errorf("expected a new leader to know of the scrub, found the age %v", e.Age())
		}
	})
}

func TestAPromotionWithoutRemovalsErasesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &shard{}
		e := promotedEraser(s, memory.New(memory.Options{}), time.Now())
		lead(t.Context(), e, time.Hour)
		if e.Age() != 0 || s.purges != 0 {
			t.Fatalf("expected no work, found the age %v and %d purges", e.Age(), s.purges)
		}

		// A later removal is not dated by the promotion.
		if err := e.Scrubbed(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.remove(0)
		if e.Age() >= time.Minute {
			t.Errorf("expected a new removal, found one that is %v old", e.Age())
		}
	})
}
