package erasure

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// failing is a shard whose purges fail.
type failing struct{ *shard }

func (failing) Purge(_ context.Context, after format.SegmentID) (format.SegmentID, bool, error) {
	return after, false, object.ErrUnavailable
}

func TestFailedPurgeIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, store := &shard{}, memory.New(memory.Options{})
		s.remove(0)
		e := eraser(s, store)
		e.o.Shard = failing{s}
		if err := e.Reclaim(t.Context()); err == nil {
			t.Error("expected the purge's error, found success")
		}
		e = eraser(s, store)
		lead(t.Context(), e, 2*held)
		if oldest := s.collect(e); oldest > 0 {
			t.Errorf("the record is still there after %v", oldest)
		}
	})
}

func TestDeadlineHoldsAfterALeaderWhoseClockIsAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, store := &shard{}, memory.New(memory.Options{})
		s.remove(0)
		e := eraser(s, store)
		e.o.Now = func() time.Time { return time.Now().Add(10 * deadline) }
		lead(t.Context(), e, time.Second)
		e = eraser(s, store)
		lead(t.Context(), e, deadline-time.Second)
		if oldest := s.collect(e); oldest > 0 {
			t.Errorf("the record is still there after %v", oldest)
		}
	})
}
