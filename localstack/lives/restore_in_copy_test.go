package lives

import (
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
)

// leaderEpochIn is the one with which a plan has a partition begin.
func (s scene) leaderEpochIn(plan *restore.Plan, key partition.Key) int32 {
	for _, shard := range plan.Shards {
		if v, ok := shard.State.View(key); ok {
			return v.Epoch
		}
	}
	s.failf("expected partition %v in the plan, found none", key)
	return 0
}

// The first site is restored after the last copy, and clients learn its new epochs. Then the copy is restored.
func TestARestoreInACopyBeginsAboveTheEpochsOfALaterLife(t *testing.T) {
	inScene(t, func(s scene) {
		key := s.history.partitions()[0].key()
		s.must(s.round(restore.CopyOptions{}))
		s.stop()

		s.restoreIn(s.bucket.Store, restore.Options{})
		s.must(s.start(s.join()))
		_, seen := s.owner(key)

		for _, to := range []time.Time{{}, time.Now()} {
			plan, err := restore.Look(s.ctx, restore.Options{Store: s.to.Store, To: to})
			s.must(err)
			if epoch := s.leaderEpochIn(plan, key); epoch <= seen.Epoch {
				s.failf("expected a leader epoch above %d, found %d", seen.Epoch, epoch)
			}
		}
	})
}
