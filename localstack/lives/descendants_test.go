package lives

import (
	"context"
	"testing"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// refusal is what the fence of a broker says that runs the cluster of a checkpoint. copied may be nil.
func (s scene) refusal(c *format.Cut, store, copied object.Store) error {
	info, err := metadata.CutCluster(archive.Rows(c))
	s.must(err)

	o := restore.FenceOptions{Cluster: clusterID, Owner: info.Owner, FormerOwners: info.Restored.Former, Store: store, Logger: quiet}
	if copied != nil {
		o.OpenCopy = func(context.Context) (object.Store, error) { return unclosable{copied}, nil }
	}

	f := restore.NewFence(o)
	s.runFor(0, f.Run)
	return f.Refusal()
}

// promoteUnheard promotes the copy while the old site's store is away.
func (s scene) promoteUnheard() {
	s.stop()
	s.must(s.round(restore.CopyOptions{}))
	_, _, _, err := s.open(s.to.Store, nil).AfterLoss(s.ctx)
	s.must(err)
}

func TestARestoreLearnsOfAPromotionInTheCopy(t *testing.T) {
	inScene(t, func(s scene) {
		s.promoteUnheard()
		s.must(restore.LearnOfPromotion(s.ctx, s.bucket.Store, s.to.Store))
		s.expect(s.plan(s.bucket.Store).Replaced, restore.ErrReplaced, "")
	})
}

func TestAFenceHoldsForWhatIsRestoredFromAReplacedSite(t *testing.T) {
	inScene(t, func(s scene) {
		s.promoteUnheard()
		s.restoreIn(s.bucket.Store, restore.Options{})
		descendant := s.restoreIn(s.bucket.Store, restore.Options{})

		// Its brokers find the promotion in the copy.
		s.expect(s.refusal(descendant, s.duplicate(s.bucket).Store, s.to.Store), nil, "takes no writes")

		// Without a copy to look into, they are told through their store.
		s.must(s.refusal(descendant, s.bucket.Store, nil))
		s.must(s.open(s.to.Store, s.bucket.Store).Fence(s.ctx))
		s.expect(s.refusal(descendant, s.bucket.Store, nil), nil, "takes no writes")

		_, err := restore.ReadEnds(s.ctx, s.to.Store, s.bucket.Store)
		s.must(err)
	})
}

// That restore begins with a checkpoint that the copier has written, in a store that is no copy any more.
func TestAFenceHoldsForASiteThatIsTakenBackToBeforeItsOwnPromotion(t *testing.T) {
	inScene(t, func(s scene) {
		third := s.restoreToBeforeThePromotion()
		restored := s.plan(s.to.Store).Cut
		s.must(s.refusal(restored, s.to.Store, third.Store))

		s.promote(third)
		s.expect(s.refusal(restored, s.to.Store, third.Store), nil, "takes no writes")
	})
}

// The old site gives the offsets after that time to new records, which the promoted site lacks.
func TestTheEndsOfAPromotionAllowForARestoreOfTheOldSiteToAnEarlierTime(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.history.partitions()[0]
		_, then := s.owner(p.key())
		s.sleep(time.Second)
		back := restore.Options{Store: s.bucket.Store, To: time.Now()}
		s.sleep(time.Minute)
		s.grow(5)
		_, copied := s.owner(p.key())
		s.promoteUnheard()

		expectEnd := func(when string, want int64) {
			ends, err := restore.ReadEnds(s.ctx, s.to.Store, s.bucket.Store)
			s.must(err)
			if got, _ := ends.Of(p.key()); got != want {
				s.failf("%s: expected the end %d, found %d", when, want, got)
			}
			if ends.Unknown() != (want == 0) {
				s.failf("%s: expected the ends to be called unknown only if they are 0, found %t", when, ends.Unknown())
			}
		}
		expectEnd("before the restore", copied.LogEnd)

		plan, err := restore.Look(s.ctx, back)
		s.must(err)
		s.must(plan.Carry(s.ctx, back, 0))
		expectEnd("after the restore", then.LogEnd)

		s.restoreIn(s.bucket.Store, restore.Options{})
		expectEnd("after a second one, which hides the first", 0)
	})
}

func TestAFenceSparesThePromotedSiteAndAChosenRestore(t *testing.T) {
	inScene(t, func(s scene) {
		s.promoteUnheard()
		chosen := s.restoreIn(s.bucket.Store, restore.Options{IgnorePromotion: true})
		s.must(s.refusal(chosen, s.bucket.Store, s.to.Store))

		// The promoted site's store has the handover, and so has its own copy.
		s.must(s.refusal(s.plan(s.to.Store).Cut, s.to.Store, s.to.Store))
		s.must(s.refusal(s.restoreIn(s.to.Store, restore.Options{}), s.to.Store, s.to.Store))
	})
}

func TestAFenceSparesWhatWasRestoredInTheCopy(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		successor := s.restoreIn(s.to.Store, restore.Options{})

		// The old site is fenced afterwards, and the new one has its store as store.copy.url.
		s.must(s.open(s.to.Store, s.bucket.Store).Fence(s.ctx))
		s.must(s.refusal(successor, s.to.Store, s.bucket.Store))
	})
}

func TestTwoPromotionsGiveOutDifferentNumbers(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		second := s.duplicate(s.to)

		promote := func(store object.Store) (skipped, producerIDs int64) {
			plan, _, skipped, err := s.open(store, nil).AfterLoss(s.ctx)
			s.must(err)
			return skipped, partition.StoredOf(plan.Shards[0].State).ProducerIDs()
		}

		firstSkip, firstIDs := promote(s.to.Store)
		s.sleep(time.Minute)
		secondSkip, secondIDs := promote(second.Store)

		const aMinutesRecords = 60 * 1_000_000
		if secondSkip-firstSkip < aMinutesRecords || firstIDs == secondIDs {
			s.failf("expected room for a minute's records and other producer ids, found the skips %d and %d, and the ids %d and %d",
				firstSkip, secondSkip, firstIDs, secondIDs)
		}
	})
}
