package lives

import (
	"slices"
	"testing"
	"time"

	"thermocline/ingest/restore"
)

// No later snapshot or segment tells of that upload: only the copier's own state does.
func TestASegmentThatACopyHasLostIsAGapOfAPastMoment(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.history.partitions()[0]
		s.write(p, nil)
		s.checkpoint()
		moment := restore.Options{Store: s.to.Store, To: time.Now()}

		before := keysIn(s.bucket, "segments/")
		s.writable(p.key()).upload()
		uploaded := slices.DeleteFunc(keysIn(s.bucket, "segments/"), func(key string) bool { return slices.Contains(before, key) })
		s.must(s.round(restore.CopyOptions{}))

		plan, err := restore.Look(s.ctx, moment)
		if s.must(err); len(plan.Gaps) > 0 {
			s.failf("with all objects: expected no gap, found %v", plan.Gaps)
		}

		s.to.take(uploaded[0])
		plan, err = restore.Look(s.ctx, moment)
		if s.must(err); len(plan.Gaps) == 0 {
			s.failf("without %s: expected a gap, found none", uploaded[0])
		}
	})
}
