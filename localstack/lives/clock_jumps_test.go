package lives

import (
	"slices"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
)

const year = 365 * 24 * time.Hour

// checkpointsUpTo returns the keys of the copy's checkpoints, up to one.
func (s scene) checkpointsUpTo(last string) []string {
	return slices.DeleteFunc(keysIn(s.to, "cuts/"), func(key string) bool { return key > last })
}

// repeatCheckpoint has a stopped cluster write one more, a minute later.
func (s scene) repeatCheckpoint() {
	s.copyWithClock(s.copier(restore.CopyOptions{To: s.emptyBucket().Store}), 0, 1)
}

// The checkpoints are at most three hours old, so thinning leaves them up to 12 minutes apart.
func TestAClockThatWasAheadDoesNotThinOutTheCopysPast(t *testing.T) {
	for name, off := range map[string][2]time.Duration{"before it": {0, year}, "meanwhile": {year, year}} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				s.stop()
				copier := s.copier(restore.CopyOptions{Keep: 5 * time.Hour})
				last := s.copyWithClock(copier, off[0], 90)
				s.copyWithClock(copier, off[1], 5)
				s.copyWithClock(copier, 0, 80)

				if kept := s.checkpointsUpTo(last); len(kept) < 90/12 {
					s.failf("expected a checkpoint for each 12 of the first 90 minutes, found %q", kept)
				}
			})
		})
	}
}

// They may have erased records.
func TestAClockThatWasAheadDoesNotProlongTheCopysPast(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		copier := s.copier(restore.CopyOptions{Keep: 2 * time.Hour})
		last := s.copyWithClock(copier, 0, 5)
		s.copyWithClock(copier, 0, 100)
		s.copyWithClock(copier, year, 5)
		s.copyWithClock(copier, 0, 60)

		if kept := s.checkpointsUpTo(last); len(kept) > 0 {
			s.failf("expected all up to %s to be gone after two hours, found %q", last, kept)
		}
	})
}

func TestACopyKeepsItsPastWhenTheSourcesClockCatchesUpInTwoSteps(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.sleep(7 * time.Hour)
		copier := s.copier(restore.CopyOptions{Keep: 2 * time.Hour})
		behind := s.copyWithClock(copier, -6*time.Hour, 25)
		s.copyWithClock(copier, -3*time.Hour, 5)
		s.copyWithClock(copier, 0, 30)

		if kept := s.checkpointsUpTo(behind); len(kept) < 20 {
			s.failf("expected the last hour to be whole, found only %q of its first 25 minutes", kept)
		}
	})
}

// Only the store knows whether the cluster was down between two checkpoints, or its clock has jumped.
func TestNothingExpiresWhileAJumpOfTheClockCannotBeJudged(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.sleep(7 * time.Hour)
		copier := s.copier(restore.CopyOptions{Keep: time.Hour})
		behind := s.copyWithClock(copier, -6*time.Hour, 5)
		s.copyWithClock(copier, 0, 5)
		before := s.checkpointsUpTo(behind)

		refused := false
		to := faulty.New(s.to.Store, 1)
		to.SetHook(func(op faulty.Op) error {
			if op.Kind != object.OpHead || op.Key != behind {
				return nil
			}
			refused = true
			return object.NewError("head", op.Key, object.ErrUnavailable, nil)
		})

		s.repeatCheckpoint()
		_ = s.round(restore.CopyOptions{To: to, Keep: time.Hour}) // Only what it deletes matters.
		if after := s.checkpointsUpTo(behind); !refused || !slices.Equal(after, before) {
			s.failf("expected a failed request and %q, found %t and %q", before, refused, after)
		}
	})
}
