package controller

import (
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

// Broker 1 leads two busy partitions, and broker 2 has nothing but coordinators to give in exchange. Moving one would pause its groups.
func TestQuietCoordinatorsMakeNoRoomForBusyPartitions(t *testing.T) {
	ctx, store := context20(t), memory.New()
	if err := metadata.EnsureOffsetsTopic(ctx, store, []metadata.ShardID{2, 2}, time.Now()); err != nil {
		t.Fatal(err)
	}
	slots, err := metadata.GetTopic(ctx, store, metadata.OffsetsTopic)
	if err != nil {
		t.Fatal(err)
	}

	shards := twoTriples()[:2]
	busy := &metadata.Topic{Name: "busy", Shards: []metadata.ShardID{1, 1}}
	loads := partitionLoads{1: {Busy: map[string]map[int32]int64{"busy": {0: 10 << 20, 1: 10 << 20}}}, 2: {}}

	if moves := loads.swapsAlone(shards, []*metadata.Topic{slots, busy}); len(moves) > 0 {
		t.Errorf("expected no move, found %d", len(moves))
	}

	quiet := &metadata.Topic{Name: "quiet", Shards: slots.Shards}
	if moves := loads.swapsAlone(shards, []*metadata.Topic{quiet, busy}); len(moves) != 2 {
		t.Errorf("expected an ordinary partition to be exchanged in 2 moves, found %d", len(moves))
	}
}
