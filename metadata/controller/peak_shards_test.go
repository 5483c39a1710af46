package controller

import (
	"testing"

	"thermocline/metadata"
)

func TestAllShardsOfABrokerCountForThePeakLoad(t *testing.T) {
	shards, topics, loads := brokersWithRates([]int64{75}, []int64{50}, []int64{75})
	shards[2].Home = shards[0].Home

	if peak := peakLoad(nil, shards, topics, loads); peak != 1.5 {
		t.Errorf("expected a peak of 1.5 times the mean, found %.2f", peak)
	}
}

// Nobody knows which partition of shard 2 takes its writes.
func TestPartitionsOfAQuietShardAreNotWorthASwap(t *testing.T) {
	for rest, moves := range map[int64]bool{QuietShardRate: false, 2 * QuietShardRate: true} {
		shards, topics, loads := brokersWithRates([]int64{60_000}, []int64{0, 0}, []int64{0, 0})
		shards[1].Home, shards[1].Replicas = shards[0].Home, shards[0].Replicas
		shards[0].Pinned = true
		loads[2] = &metadata.PartitionLoads{Rest: rest}

		if found := loads.swapsAlone(shards, topics); len(found) > 0 != moves {
			t.Errorf("at %d bytes a second: expected moves: %v, found %+v", rest, moves, found)
		}
	}
}
