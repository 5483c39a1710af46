package lives

import (
	"slices"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// This file has the checks that must go by what a copy should have, and not by what is there.

// fill gives the cluster a group and schemas, and segments that no checkpoint knows.
func (s scene) fill() {
	for range 3 {
		s.useRegistry(true)
		s.commitOffset()
	}
	s.grow(2)

	p := s.history.partitions()[0]
	for range 3 {
		s.write(p, nil)
		s.writable(p.key()).upload()
	}
}

func (s scene) duplicate(b *bucket) *bucket {
	second := &bucket{Store: memory.New(memory.Options{}), life: s.life}
	for _, key := range b.Keys() {
		second.write(key, b.read(key))
	}
	return second
}

func (s scene) open(copied, old object.Store) *restore.Promotion {
	p := &restore.Promotion{Copy: copied, Old: old, Skip: restore.SkipAuto, Say: (&output{}).say}
	_, err := p.Open(s.ctx)
	s.must(err)
	return p
}

func TestVerifySaysThatBothStoresLackTheNewestSegment(t *testing.T) {
	inScene(t, func(s scene) {
		s.fill()
		s.must(s.round(restore.CopyOptions{}))

		segments := keysIn(s.to, "segments/")
		s.to.take(segments[len(segments)-1])
		s.bucket.take(segments[len(segments)-1])

		found, err := s.copier(restore.CopyOptions{}).Verify(s.ctx)
		if s.must(err); found.Lost != 1 {
			s.failf("expected one lost object, found %+v", found)
		}
	})
}

func TestACopyOfAClusterThatIsGoneAges(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		if idle := s.open(s.to.Store, nil).SourceIdle(); idle != 0 {
			s.failf("the cluster runs, and counts as idle for %v", idle)
		}

		s.stop()
		s.sleep(48 * time.Hour)
		s.must(s.round(restore.CopyOptions{}))
		if idle := s.open(s.to.Store, nil).SourceIdle(); idle < 47*time.Hour {
			s.failf("expected two days without a cluster, found %v", idle)
		}
	})
}

func TestABackupFollowsAPromotion(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		backup := s.duplicate(s.to)

		_, _, _, err := s.open(s.to.Store, s.bucket.Store).AfterLoss(s.ctx)
		s.must(err)
		s.sleep(time.Hour)

		s.expect(s.round(restore.CopyOptions{To: backup.Store}), restore.ErrCopyRefused, "was replaced at")
		s.must(s.round(restore.CopyOptions{From: s.to.Store, To: backup.Store}))

		// What only the old site has can be saved once, and does not look fresh.
		saved := memory.New(memory.Options{})
		point, err := s.copier(restore.CopyOptions{To: saved}).Round(s.ctx)
		if s.must(err); time.Since(point.AsOf) < time.Hour {
			s.failf("expected a copy as of the promotion, found one as of %v", point.AsOf)
		}
	})
}

// promoteWithAGap promotes a copy that has lost a segment, and lacks the newest schema. The old site has handed over.
func (s scene) promoteWithAGap() (lost string) {
	s.must(s.round(restore.CopyOptions{}))
	s.useRegistry(true)
	owner := s.broker.view.Cluster().Info.Owner

	lost = keysIn(s.to, "segments/")[0]
	s.to.take(lost)
	plan, _, _, err := s.open(s.to.Store, nil).AfterLoss(s.ctx)
	if s.must(err); len(plan.Gaps) == 0 {
		s.failf("expected a gap without %s", lost)
	}

	s.backup = &backup{}
	s.handOver(s.fence(owner, s.to.Store).Stored().Token)
	s.backup = nil
	s.checkpoint()
	s.stop()
	return lost
}

func TestGoingBackKeepsWhatOnlyTheOldSiteHas(t *testing.T) {
	inScene(t, func(s scene) {
		lost := s.promoteWithAGap()
		back := restore.CopyOptions{From: s.to.Store, To: s.bucket.Store, Say: (&output{}).say}

		left, complete, err := restore.Rejoin(s.ctx, back, false)
		if s.expect(err, restore.ErrLeftBehind, ""); len(left) > 0 || !complete {
			s.failf("expected a site that has nothing beyond the ends, found %v, %v", left, complete)
		}

		// Even where the rest is discarded, the segment stays, and makes the copy whole.
		_, _, err = restore.Rejoin(s.ctx, back, true)
		s.must(err)
		s.must(s.round(back))
		if s.plan(s.bucket.Store); !slices.Contains(s.bucket.Keys(), lost) {
			s.failf("%s is in neither store", lost)
		}
	})
}

func TestWhatOnlyTheOldSiteHasIsBroughtOverOrNamed(t *testing.T) {
	inScene(t, func(s scene) {
		s.promoteWithAGap()
		find := func() *restore.Remainder {
			remainder, err := restore.FindRemainder(s.ctx, s.to.Store, s.bucket.Store)
			s.must(err)
			return remainder
		}

		before := find()
		if len(before.Gaps) == 0 || len(before.Schemas) != 1 {
			s.failf("expected gaps and a schema, found %+v", before)
		}

		copied, err := before.BringOver(s.ctx, s.to.Store, s.bucket.Store)
		if s.must(err); copied != 1 || len(find().Gaps) > 0 {
			s.failf("expected one object to close the gaps, found %d and %v", copied, find().Gaps)
		}

		// The schema alone is reason enough, also when the promoted site has given its number to another.
		s.registerAtThePromotedSite()
		_, _, err = restore.Rejoin(s.ctx, restore.CopyOptions{From: s.to.Store, To: s.bucket.Store, Say: (&output{}).say}, false)
		s.expect(err, restore.ErrLeftBehind, "")
	})
}

// restoreIn restores a cluster in a store, and returns the checkpoint that it is founded from.
func (s scene) restoreIn(store object.Store, o restore.Options) *format.Cut {
	o.Store = store
	s.must(s.plan(store).Carry(s.ctx, o, 0))
	return s.plan(store).Cut
}
