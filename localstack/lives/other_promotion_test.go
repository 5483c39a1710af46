package lives

import (
	"strings"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// This file has the ways in which the promotion of one copy learns of that of another.

// promoteOneOfTwo promotes a copy with the old store, and returns a second copy and how many offsets the first has skipped.
func (s scene) promoteOneOfTwo() (second *bucket, skipped int64) {
	s.stop()
	s.must(s.round(restore.CopyOptions{}))
	second = s.duplicate(s.to)

	_, _, skipped, err := s.open(s.to.Store, s.bucket.Store).AfterLoss(s.ctx)
	s.must(err)
	s.sleep(time.Second)
	return second, skipped
}

// expectBeyond checks that a promotion needs --force, and then leaves room for a site that has skipped so many offsets.
func (s scene) expectBeyond(p *restore.Promotion, otherSkip int64) {
	s.t.Helper()
	s.expect(p.CheckNoOtherSite(s.ctx), restore.ErrReplaced, "")

	_, _, skipped, err := p.AfterLoss(s.ctx)
	s.must(err)
	if room := restore.OffsetsToSkip(time.Now()); skipped < otherSkip+room {
		s.failf("expected a skip of at least %d more than %d, found %d", room, otherSkip, skipped)
	}
}

func TestASecondPromotionThatHasFailedStillAllowsForTheFirst(t *testing.T) {
	inScene(t, func(s scene) {
		second, skipped := s.promoteOneOfTwo()

		failing := faulty.New(second.Store, 1)
		failing.SetHook(func(op faulty.Op) error {
			if op.Kind == object.OpPut && strings.HasSuffix(op.Key, ".ends") {
				return object.NewError("put", op.Key, object.ErrFull, nil)
			}
			return nil
		})
		_, _, _, err := s.open(failing, s.bucket.Store).AfterLoss(s.ctx)
		s.expect(err, object.ErrFull, "")

		s.expectBeyond(s.open(second.Store, s.bucket.Store), skipped)

		// A third one must allow for both.
		third := memory.New(memory.Options{})
		s.must(s.round(restore.CopyOptions{To: third}))
		s.expectBeyond(s.open(third, nil), skipped+restore.OffsetsToSkip(time.Now()))
	})
}

func TestAFirstCopyOfAReplacedStoreKnowsOfThePromotion(t *testing.T) {
	inScene(t, func(s scene) {
		_, skipped := s.promoteOneOfTwo()

		said, saved, carried := &output{}, memory.New(memory.Options{}), memory.New(memory.Options{})
		s.must(s.round(restore.CopyOptions{To: saved, Say: said.say}))
		if !said.has("site was replaced") {
			s.failf("expected a warning, found %q", said.lines)
		}

		// A directory is brought into a bucket before it is promoted.
		s.must(s.round(restore.CopyOptions{From: saved, To: carried}))
		s.expectBeyond(s.open(saved, nil), skipped)
		s.expectBeyond(s.open(carried, nil), skipped)
	})
}

func TestACopyThatWasNamedAsTheOldStoreDoesNotTakeTheHandoverForItsOwn(t *testing.T) {
	inScene(t, func(s scene) {
		second, skipped := s.promoteOneOfTwo()

		s.must(s.open(s.to.Store, second.Store).Fence(s.ctx))
		s.expectBeyond(s.open(second.Store, s.bucket.Store), skipped)
	})
}

func TestAPromotionHeedsOneThatHasReplacedARestoreOfItsSource(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		s.restoreIn(s.bucket.Store, restore.Options{})

		later := memory.New(memory.Options{})
		s.must(s.round(restore.CopyOptions{To: later}))
		_, _, skipped, err := s.open(later, s.bucket.Store).AfterLoss(s.ctx)
		s.must(err)

		s.sleep(time.Second)
		s.expectBeyond(s.open(s.to.Store, s.bucket.Store), skipped)
	})
}

// elsewhere gives a store another URL than those in memory have.
type elsewhere struct{ object.Store }

func (elsewhere) String() string { return "file:///elsewhere" }

func TestAPromotedSiteLearnsOfAnotherWhenTheOldStoreIsBack(t *testing.T) {
	inScene(t, func(s scene) {
		warns := func(promoted, old object.Store) bool {
			said, p := &output{}, s.open(promoted, old)
			p.Say = said.say
			s.must(p.Fence(s.ctx))
			return said.has("was promoted too")
		}

		second, _ := s.promoteOneOfTwo()
		s.promote(second)

		if warns(s.to.Store, s.bucket.Store) {
			s.failf("expected no warning of a site's own handover")
		}
		if !warns(elsewhere{second.Store}, s.bucket.Store) {
			s.failf("expected a warning of the first promotion")
		}
		if warns(elsewhere{second.Store}, s.to.Store) {
			s.failf("expected no warning of the site that is being fenced")
		}
	})
}

func TestAPlannedPromotionDoesNotGoOnAfterThatOfAnotherCopy(t *testing.T) {
	scripted(t, func(l *life) {
		s := scene{l, &bucket{Store: memory.New(memory.Options{}), life: l}}
		s.must(s.round(restore.CopyOptions{}))
		second := s.duplicate(s.to)

		// It was cut off after its decision.
		s.must(s.open(s.to.Store, s.bucket.Store).Fence(s.ctx))
		s.broker.closing.Store(true)
		s.handOver(s.fence(s.broker.view.Cluster().Info.Owner, s.to.Store).Stored().Token)

		s.sleep(time.Second)
		_, _, _, err := s.open(second.Store, s.bucket.Store).AfterLoss(s.ctx)
		s.must(err)

		_, _, err = s.open(s.to.Store, s.bucket.Store).Planned(s.ctx, time.Minute)
		s.expect(err, nil, "that of another copy")
	})
}
