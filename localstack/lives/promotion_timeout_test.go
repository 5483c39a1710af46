package lives

import (
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/wal/sleep"
)

// slowOldStore takes longer for each snapshot than a promotion of handOverTo may, once the last round has begun.
func (s scene) slowOldStore() object.Store {
	link := faulty.New(s.bucket.Store, 1)
	link.SetHook(func(op faulty.Op) error {
		_, err := s.to.Head(s.ctx, clusterID+"/promoted")
		if err == nil && format.LayoutOf(op.Key).Folder == format.KindSnapshot.Folder() {
			sleep.For(s.ctx, 2*time.Minute) // on the simulated clock
		}
		return nil
	})
	return link
}

func TestTheTimeoutOfAPlannedPromotionCoversItsLastRound(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))

		_, err := s.handOverTo(s.open(s.to.Store, s.slowOldStore()))
		s.expect(err, nil, "raise --timeout")
		if refusal := s.lookIntoTheCopy().Refusal(); refusal != nil {
			s.failf("expected the old site to take writes again, found %v", refusal)
		}
	})
}

// Giving up would leave no site that takes writes.
func TestADecidedPromotionOutlastsItsTimeout(t *testing.T) {
	inScene(t, func(s scene) {
		s.failAtTheDecision(true)
		s.expect(s.open(s.to.Store, s.bucket.Store).Cancel(s.ctx), nil, "for good")
		s.closeShards()
		s.checkpoint()

		plan, _, err := s.open(s.to.Store, s.slowOldStore()).Planned(s.ctx, time.Minute)
		s.must(err)
		s.expectAllOfTheFirstPartition(plan)
	})
}
