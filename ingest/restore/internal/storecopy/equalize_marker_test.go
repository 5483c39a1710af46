package storecopy

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
)

// onlyProgress lists none of the cluster's objects but its brokers' progress.
type onlyProgress struct{ object.Store }

func (s onlyProgress) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	return s.Store.List(ctx, prefix, after, func(info object.Info) bool {
		hidden := prefix == movedCluster+"/" && format.LayoutOf(info.Key).Folder != format.FolderProgress
		return hidden || fn(info)
	})
}

func TestAClusterDoesNotMoveOnAListingOfOnlyProgress(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		o := s.options(nil)
		o.From = onlyProgress{s.old}
		err := s.move(o)

		step, failure := marker.LastStep(s.t.Context(), s.old)
		s.must(failure)
		if !errors.Is(err, object.ErrUnavailable) || step.State == marker.Left {
			s.t.Errorf("expected a refusal, found %v and the step %+v", err, step)
		}
	})
}

func TestAMoveCopiesNothingOutOfAStoreWithAnotherMarker(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		ctx, segment := s.t.Context(), format.KindSegment.Folder().In(movedCluster)+"0"
		m := NewMover(s.options(nil))
		s.must(m.begin(ctx))

		s.must(marker.Write(ctx, s.old, format.Marker{Cluster: movedCluster, ID: "another"}))
		s.must(WriteJSON(ctx, s.old, segment, 1))

		err := m.equalize(ctx, false)
		if copied := s.next.Keys(); err == nil || !strings.Contains(err.Error(), "found another one") || slices.Contains(copied, segment) {
			s.t.Errorf("expected a refusal and no segment, found %v and %v", err, copied)
		}
	})
}

// Its listing ends early then, and the new store has no surplus that would show it.
func TestARoundOfAMoveFailsIfTheOldStoreIsEmptiedMeanwhile(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		ctx, segment := s.t.Context(), format.KindSegment.Folder().In(movedCluster)+"0"
		s.must(WriteJSON(ctx, s.old, segment, 1))

		m := NewMover(s.options(func(_ int64, op faulty.Op) error {
			if op.Kind == object.OpPut && op.Key == segment {
				return remove(ctx, s.old, slices.Clone(s.old.Keys()))
			}
			return nil
		}))
		s.must(m.begin(ctx))

		if err := m.equalize(ctx, false); err == nil || !strings.Contains(err.Error(), "disk is mounted") {
			s.t.Errorf("expected a refusal, found %v", err)
		}
	})
}
