package controller

import (
	"testing"

	"thermocline/metadata"
)

// Broker 1 has a busy topic of one partition, and no exchange relieves it. The wide topic's rates differ only by chance.
func TestEquallyBusyPartitionsAreNotExchanged(t *testing.T) {
	var shards []*metadata.Shard
	wide := &metadata.Topic{Name: "wide"}
	loads := partitionLoads{}

	for i := range int32(6) {
		s := &metadata.Shard{ID: metadata.ShardID(i + 1), Home: metadata.BrokerID(i%3 + 1)}
		for b := range 3 {
			s.Replicas = append(s.Replicas, metadata.Replica{ID: metadata.ReplicaID(b + 1), Broker: metadata.BrokerID(b + 1)})
		}
		shards = append(shards, s)
		wide.Shards = append(wide.Shards, s.ID)
		loads[s.ID] = &metadata.PartitionLoads{Busy: map[string]map[int32]int64{"wide": {i: 52_000 - 800*int64(i)}}}
	}
	loads[1].Busy["narrow"] = map[int32]int64{0: 150_000}
	narrow := &metadata.Topic{Name: "narrow", Shards: []metadata.ShardID{1}}

	if moves := spreadByLoad(shards, []*metadata.Topic{narrow, wide}, loads); len(moves) > 0 {
		t.Errorf("expected no move, found %d", len(moves))
	}
}
