package lives

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/tiering/format"
)

// afterAnAbortingRestore plays in three shards. A restore has aborted a transaction of t/0 in shard 1, which began at an offset.
// Shard 3 has had that partition before, and is idle.
func afterAnAbortingRestore(t *testing.T, play func(s scene, aborted int64)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newLife(t, 1, nil)
		l.options = options{shards: 3, age: 2 * time.Minute, window: time.Hour}
		defer l.end()

		l.found()
		l.createWith("t", map[string]string{"retention.ms": "-1"})
		s := scene{life: l}
		s.moveAndWrite(3)
		s.moveAndWrite(1)

		p := s.history.partitions()[0]
		aborted := s.openTransaction(s.producers[0], p)
		s.writable(p.key()).upload()
		s.checkpoint()
		s.restore()
		play(s, aborted)
	})
}

// moveAndWrite has t/0 upload records in a shard.
func (s scene) moveAndWrite(to metadata.ShardID) {
	_, err := metadata.UpdateTopic(s.ctx, s.broker.etcd, "t", func(t *metadata.Topic) error {
		t.Want(0, to)
		return nil
	})
	s.must(err)

	s.pass(time.Minute)
	if found := s.broker.view.Topic("t").Shards[0]; found != to {
		s.failf("expected shard %d, found %d", to, found)
	}

	p := s.history.partitions()[0]
	s.write(p, nil)
	s.writable(p.key()).upload()
}

// planWithout loses a shard's snapshot in the newest checkpoint.
func (s scene) planWithout(shard uint32) (*restore.Plan, *output) {
	snapshot, _ := s.plan(s.bucket.Store).Cut.Snapshot(shard)
	s.bucket.take(format.ObjectKey(clusterID, snapshot.Object.Key()))

	said := &output{}
	plan, err := restore.Look(s.ctx, restore.Options{Store: s.bucket.Store, Say: said.say})
	s.must(err)
	return plan, said
}

func TestAnAbortedTransactionStaysAbortedThroughMovesThatOnlySegmentsTellOf(t *testing.T) {
	for moves := 1; moves <= 3; moves++ {
		for lost := uint32(1); lost <= 3; lost++ {
			t.Run(fmt.Sprintf("moves=%d,lost=%d", moves, lost), func(t *testing.T) {
				afterAnAbortingRestore(t, func(s scene, aborted int64) {
					s.takeIDs(s.broker.leaders[2])
					s.checkpoint()
					for i := range moves {
						s.moveAndWrite(metadata.ShardID(2 - i%2))
					}
					s.checkpoint()

					plan, said := s.planWithout(lost)
					if _, visible := s.readPlan(plan, s.bucket).of(s.history.partitions()[0]).records[aborted]; visible {
						s.failf("expected offset %d to stay aborted, after %q", aborted, said.lines)
					}
				})
			})
		}
	}
}

func TestARestoreWarnsOfTransactionsInAShardThatReturnsFromAFormerLife(t *testing.T) {
	const warning = "before the last restore or recovery of shard 1 may return in part"

	for _, hasNewerSnapshot := range []bool{false, true} {
		t.Run(fmt.Sprint("has a newer snapshot=", hasNewerSnapshot), func(t *testing.T) {
			afterAnAbortingRestore(t, func(s scene, _ int64) {
				if hasNewerSnapshot {
					s.write(s.history.partitions()[0], nil)
					s.pass(5 * time.Minute)
					s.checkpoint()
				}

				if _, said := s.planWithout(1); said.has(warning) == hasNewerSnapshot {
					s.failf("expected a warning only without a snapshot since the restore, found %q", said.lines)
				}
			})
		})
	}
}

func TestARestoreDoesNotWarnOfTransactionsInAShardThatHasHadNone(t *testing.T) {
	afterAnAbortingRestore(t, func(s scene, _ int64) {
		plan, said := s.planWithout(2)
		if !strings.Contains(fmt.Sprint(plan.Gaps), "no snapshot of shard 2 since its last restore") {
			s.failf("expected the shard to return from its former life, found %v", plan.Gaps)
		}

		if said.has("shard 2 may return in part") {
			s.failf("expected no warning, found %q", said.lines)
		}
	})
}
