package lives

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/restore"
	"thermocline/tiering/format"
)

// objectsFromAhead returns those of a cluster whose clock is ahead of every scene's by some time.
func objectsFromAhead(t *testing.T, ahead time.Duration) map[string][]byte {
	objects := map[string][]byte{}
	synctest.Test(t, func(t *testing.T) {
		l := newLife(t, 1, nil)
		l.options = options{shards: 2, age: 2 * time.Minute}
		defer l.end()

		l.sleep(ahead)
		l.found()
		l.createTopic()
		scene{life: l}.grow(2)
		for _, key := range l.bucket.Keys() {
			objects[key] = l.bucket.read(key)
		}
	})
	return objects
}

func TestTwoPromotionsDifferIfTheLostSitesClockWasAhead(t *testing.T) {
	objects := objectsFromAhead(t, 15*time.Minute)

	inScene(t, func(s scene) {
		source := s.emptyBucket()
		for key, body := range objects {
			source.write(key, body)
		}
		s.must(s.round(restore.CopyOptions{From: source.Store}))

		var skips []int64
		for _, copied := range []*bucket{s.to, s.duplicate(s.to)} {
			_, _, skipped, err := s.open(copied.Store, nil).AfterLoss(s.ctx)
			s.must(err)
			skips = append(skips, skipped)
			s.sleep(time.Minute)
		}

		if skips[1] < skips[0]+60_000_000 {
			s.failf("expected the later promotion to skip 60 million offsets more, found %v", skips)
		}
	})
}

// copyWithClock has a stopped cluster write a checkpoint each minute, by a clock that is off, and copies each. It returns the last one's key.
func (s scene) copyWithClock(copier *restore.Copier, off time.Duration, minutes int) string {
	cuts, err := archive.Cuts(s.ctx, s.bucket, clusterID)
	s.must(err)
	cut, err := archive.ReadCut(s.ctx, s.bucket, clusterID, cuts[0].Number)
	s.must(err)

	for range minutes {
		s.sleep(time.Minute)
		cut.Number, cut.UnixMilli = cut.Number+1, time.Now().Add(off).UnixMilli()
		_, err := archive.WriteCut(s.ctx, s.bucket.Store, cut)
		s.must(err)
		_, err = copier.Round(s.ctx)
		s.must(err)
	}
	return format.CutKey(clusterID, cut.Number)
}

func TestACopyLetsGoOfCheckpointsFromAClockThatWasAhead(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		copier := s.copier(restore.CopyOptions{Keep: time.Hour})
		s.copyWithClock(copier, 0, 5)
		last := s.copyWithClock(copier, 365*24*time.Hour, 5)
		s.copyWithClock(copier, 0, 50)
		if !slices.Contains(s.to.Keys(), last) {
			s.failf("expected %s to stay for an hour", last)
		}

		s.copyWithClock(copier, 0, 40)
		if oldest := keysIn(s.to, "cuts/")[0]; oldest <= last {
			s.failf("expected all up to %s to be gone, found %s", last, oldest)
		}
	})
}

func TestACopyKeepsItsPastWhenTheSourcesClockCatchesUp(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.sleep(7 * time.Hour)
		copier := s.copier(restore.CopyOptions{Keep: 5 * time.Hour})
		behind := s.copyWithClock(copier, -6*time.Hour, 25)

		s.copyWithClock(copier, 0, 4*60)
		if oldest := keysIn(s.to, "cuts/")[0]; oldest >= behind {
			s.failf("expected the time before %s to stay for five hours, found only %s and later ones", behind, oldest)
		}

		s.copyWithClock(copier, 0, 2*60)
		if oldest := keysIn(s.to, "cuts/")[0]; oldest <= behind {
			s.failf("expected all up to %s to be gone, found %s", behind, oldest)
		}
	})
}

func TestAClusterThatWasDownDoesNotKeepItsPastForLonger(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		copier := s.copier(restore.CopyOptions{Keep: time.Hour})
		last := s.copyWithClock(copier, 0, 5)

		s.sleep(3 * time.Hour)
		s.copyWithClock(copier, 0, 1)
		if oldest := keysIn(s.to, "cuts/")[0]; oldest != last {
			s.failf("expected %s to be the oldest, found %s", last, oldest)
		}
	})
}

func TestAClockThatIsSetBackIsNoAlarm(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		copier := s.copier(restore.CopyOptions{})
		s.copyWithClock(copier, 0, 240)
		s.copyWithClock(copier, -3*time.Hour, 2)
		if problems := s.drillProblems(s.to.Store); len(problems) > 0 {
			s.failf("expected no problem, found %v", problems)
		}
	})
}
