package lives

import (
	"testing"
	"time"

	"thermocline/ingest/restore"
)

// Checkpoints alone have the topics, users and ACLs, so no snapshot or record need show what the source has lost.
func TestACopyDoesNotFollowAnIdleSourceThatWasPutBack(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		earlier, last := s.duplicate(s.bucket), s.plan(s.bucket).Cut.Number+2
		s.goOnAlone(s.bucket, last)
		s.must(s.round(restore.CopyOptions{}))

		s.goOnAlone(earlier, last+1)
		s.expect(s.round(restore.CopyOptions{From: earlier.Store}), restore.ErrCopyRefused, "histories differ")
	})
}

// Only the lost runs tell that those segments are needed, and the source may be gone by the time that somebody looks.
func TestACopyThatHasLostItsRunsDeletesNoSegment(t *testing.T) {
	inScene(t, func(s scene) {
		copier := s.copier(restore.CopyOptions{Keep: time.Minute})
		goOn := func() error {
			s.sleep(2 * time.Minute)
			s.grow(1)
			_, err := copier.Round(s.ctx)
			return err
		}
		for range 3 {
			s.must(goOn())
		}

		segments := keysIn(s.to, "segments/")
		for _, key := range keysIn(s.to, "runs/") {
			s.to.take(key)
		}

		err := goOn()
		if gone := without(segments, s.to.Keys()); len(gone) > 0 {
			s.failf("expected all segments to stay, found %v deleted", gone)
		}
		s.expect(err, nil, "--verify")
	})
}
