package lives

import (
	"testing"
	"time"

	"thermocline/ingest/replay"
	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object/memory"
)

// No broker starts on such a store, so a copy there would be of no use when it is needed.
func TestTheDestinationOfAnUnfinishedMoveIsNoCopy(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))

		_, err := marker.TakeStep(s.ctx, s.to.Store, marker.Step{Move: "given up", Cluster: clusterID}.Then(marker.Filling))
		s.must(err)

		s.expect(s.round(restore.CopyOptions{}), restore.ErrCopyRefused, marker.StepPrefix)

		_, err = s.copier(restore.CopyOptions{}).Verify(s.ctx)
		s.expect(err, nil, marker.StepPrefix)

		_, err = (&restore.Promotion{Copy: s.to.Store}).Open(s.ctx)
		s.expect(err, nil, marker.StepPrefix)

		s.to.take(marker.StepPrefix + "0000000001.json")
		s.must(s.round(restore.CopyOptions{}))
		s.open(s.to.Store, nil)
	})
}

// A move that is cut off in its pause leaves a marker and all objects there, and the cluster goes on in the old store.
func TestTheDestinationOfAnUnfinishedMoveIsNotTakenForTheClustersStore(t *testing.T) {
	const unfinished = "has not ended"

	inScene(t, func(s scene) {
		fill := func(b *bucket) *bucket {
			next := s.moved(b)
			_, err := marker.TakeStep(s.ctx, next.Store, marker.Step{Move: "cut off", Cluster: clusterID}.Then(marker.Filling))
			s.must(err)
			return next
		}

		s.must(s.round(restore.CopyOptions{}))
		next := fill(s.bucket)

		s.expect(s.round(restore.CopyOptions{From: next.Store}), nil, unfinished)
		_, err := s.copier(restore.CopyOptions{From: next.Store}).Verify(s.ctx)
		s.expect(err, nil, unfinished)
		s.expect(restore.GiveUpMove(s.ctx, next.Store), nil, unfinished)

		_, err = restore.Look(s.ctx, restore.Options{Store: next.Store})
		s.expect(err, nil, unfinished)

		topic := s.plan(s.bucket.Store).Topics[0].Name
		_, err = replay.Find(s.ctx, next.Store, topic, time.Time{})
		s.expect(err, nil, unfinished)
		_, _, err = replay.FindDeleted(s.ctx, next.Store, topic)
		s.expect(err, nil, unfinished)

		// Before its pause a move has not written the marker.
		next.take(format.MarkerKey)
		_, err = restore.Look(s.ctx, restore.Options{Store: next.Store})
		s.expect(err, nil, unfinished)
		next = fill(s.bucket)

		p := s.open(s.duplicate(s.to).Store, next.Store)
		if s.must(p.Fence(s.ctx)); p.OldFenced {
			s.failf("the old site counts as told through a store that it does not read")
		}

		s.promoteWithoutALoss()
		s.to = fill(s.to)
		s.expectRefusal(true, nil, unfinished)
	})
}

func TestTheStoreOfAReplacedSiteIsNotMoved(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		_, _, _, err := s.open(s.to.Store, s.bucket.Store).AfterLoss(s.ctx)
		s.must(err)

		next := memory.New(memory.Options{})
		_, err = restore.NewMover(restore.MoveOptions{Options: restore.CopyOptions{From: s.bucket.Store, To: next}}).Move(s.ctx)
		s.expect(err, nil, "its site takes no writes")
		if keys := next.Keys(); len(keys) > 0 {
			s.failf("expected the new store to stay empty, found %q", keys)
		}
	})
}
