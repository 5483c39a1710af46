package move_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"thermocline/metadata"
)

// twoTargets is a world in which shard 1 has one partition for shard 2, and one for shard 3.
func twoTargets(t *testing.T) (w *world, source *leader) {
	w, source, _ = wanted(t)
	w.want(metadata.OffsetsTopic, 0, 3)
	return w, source
}

// A move to a new broker relieves this one, and an exchange with an old one does not.
func TestTheNewestShardGetsItsPartitionsFirst(t *testing.T) {
	w, source := twoTargets(t)
	source.work()

	found := []metadata.ShardID{w.view.Topic("t").Shards[0], w.view.Topic(metadata.OffsetsTopic).Shards[0]}
	if want := []metadata.ShardID{1, 3}; !slices.Equal(found, want) {
		t.Errorf("after one move: expected the partitions in the shards %v, found %v", want, found)
	}
}

func TestTheNewestShardIsFirstAgainInALaterGrowth(t *testing.T) {
	w := newWorld(1, bugs{})
	t.Cleanup(w.view.Close)
	w.calm = true
	for _, to := range []metadata.ShardID{1, 3} {
		w.want("t", 1, to)
		w.settle()
	}
	w.now = w.now.Add(24 * time.Hour)
	w.makeCut()

	w.want("t", 0, 2)
	w.want(metadata.OffsetsTopic, 0, 3)
	w.leaders[0].work()

	found := []metadata.ShardID{w.view.Topic("t").Shards[0], w.view.Topic(metadata.OffsetsTopic).Shards[0]}
	if want := []metadata.ShardID{1, 3}; !slices.Equal(found, want) {
		t.Errorf("after one move: expected the partitions in the shards %v, found %v", want, found)
	}
}

// Each try may take so long that the rest after the one before is over.
func TestATargetThatFailsHoldsUpNoOther(t *testing.T) {
	w, source := twoTargets(t)
	w.leaders[2].Shard = leaderless{w.leaders[2]}

	for range 4 {
		source.work()
		w.makeCut()
		w.now = w.now.Add(time.Hour)
	}
	if found := w.view.Topic("t").Shards[0]; found != 2 {
		t.Errorf("expected the partition in shard 2 while shard 3 takes none, found it in shard %d", found)
	}
}

// leaderless is a shard that commits nothing.
type leaderless struct{ *leader }

func (leaderless) Commit(context.Context, any) (any, error) { return nil, errFault }
