package storecopy

import (
	"context"
	"errors"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/wal/sleep"
)

// blankListing answers a listing of all the cluster's objects with none.
type blankListing struct{ object.Store }

func (s blankListing) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	if prefix == movedCluster+"/" {
		return nil
	}
	return s.Store.List(ctx, prefix, after, fn)
}

func TestAMoveDoesNotCopyTheEmptyingOfTheOldStore(t *testing.T) {
	checkpoint, segment := format.CutKey(movedCluster, 7), format.KindSegment.Folder().In(movedCluster)+"0"

	for name, gone := range map[string][]string{"the marker first": {format.MarkerKey, segment}, "the checkpoints first": {checkpoint}, "only the listing": nil} {
		inMoveScene(t, func(s *moveScene) {
			ctx := s.t.Context()
			s.must(WriteJSON(ctx, s.old, checkpoint, 1))
			s.must(WriteJSON(ctx, s.old, segment, 1))

			m := NewMover(s.options(nil))
			s.must(m.begin(ctx))
			s.must(m.equalize(ctx, false))

			s.must(remove(ctx, s.old, gone))
			if gone == nil {
				m.copier.o.From = blankListing{s.old}
			}

			err := m.equalize(ctx, false)
			if left := s.next.Keys(); err == nil || !slices.Contains(left, checkpoint) || !slices.Contains(left, segment) {
				s.t.Errorf("%s: expected a refusal, found %v and %v", name, err, left)
			}
		})
	}
}

func TestAClusterDoesNotMoveOnAnEmptyListing(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		ctx := s.t.Context()
		s.must(WriteJSON(ctx, s.old, format.CutKey(movedCluster, 7), 1))

		o := s.options(nil)
		o.From = blankListing{s.old}
		err := s.move(o)

		step, failure := marker.LastStep(ctx, s.old)
		s.must(failure)
		if !errors.Is(err, object.ErrUnavailable) || step.State == marker.Left {
			s.t.Errorf("expected a refusal, found %v and the step %+v", err, step)
		}
	})
}

func TestAClusterDoesNotMoveOutOfAStoreThatIsBackEmpty(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		ctx := s.t.Context()
		m := NewMover(s.options(nil))
		s.must(m.begin(ctx))

		// The brokers of this scene go on writing, so the store lists objects.
		s.must(remove(ctx, s.old, slices.Clone(s.old.Keys())))
		sleep.For(ctx, time.Second)
		err := m.switchOver(ctx)

		step, failure := marker.LastStep(ctx, s.old)
		s.must(failure)
		if err == nil || !strings.Contains(err.Error(), "disk is mounted") || step.State == marker.Left {
			s.t.Errorf("expected a refusal, found %v and the step %+v", err, step)
		}
	})
}

func TestAMoveTakesLargeEndsWhole(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		key := HandoverKey(movedCluster, "old") + ".ends"
		s.must(WriteJSON(s.t.Context(), s.old, key, strings.Repeat("e", replacedBytesMax)))
		s.must(s.move(s.options(nil)))

		if info, err := s.next.Head(s.t.Context(), key); err != nil || info.Size <= replacedBytesMax {
			s.t.Errorf("expected more than %d bytes, found %+v, %v", replacedBytesMax, info, err)
		}
	})
}

func TestAMoveTakesAnEmptyStrayObjectAlong(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		key := path.Dir(HandoverKey(movedCluster, "old")) + "/.keep"
		s.must(s.old.Put(s.t.Context(), key, strings.NewReader(""), object.PutOptions{}))
		s.must(s.move(s.options(nil)))

		_, err := s.next.Head(s.t.Context(), key)
		s.must(err)
	})
}

func TestAMoveChecksItsClaimOnceForAllItsCopies(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		ctx := s.t.Context()
		for i := range 20 * DefaultParallel {
			s.must(WriteJSON(ctx, s.old, format.KindSegment.Folder().In(movedCluster)+strconv.Itoa(i), 1))
		}

		var checks atomic.Int64
		o := s.options(func(_ int64, op faulty.Op) error {
			if op.Key == givenUpKey {
				checks.Add(1)
			}
			sleep.For(ctx, time.Second)
			return nil
		})
		o.Parallel = DefaultParallel

		m := NewMover(o)
		s.must(m.begin(ctx))

		checks.Store(0)
		began := time.Now()
		s.must(m.equalize(ctx, false))

		due := int64(time.Since(began) / checkClaimEvery)
		if found := checks.Load(); found < due/2 || found > due+2 {
			s.t.Errorf("expected about %d checks in %v, found %d", due, time.Since(began), found)
		}
	})
}
