package move

import (
	"slices"

	"thermocline/metadata"
)

// reliefFirst leaves out the targets whose brokers give partitions away too, while there is one whose broker only takes.
//
// Say that three full brokers grow to five, and broker 2 has partitions for brokers 3 and 4. If it began with 3
// because 4 is in another move, 3 would lead more than its link carries until its own partitions have left.
// A target whose last move has failed holds up no other.
func reliefFirst(targets []metadata.ShardID, shards []*metadata.Shard, topics []*metadata.Topic, resting map[metadata.ShardID]rest) []metadata.ShardID {
	homes := map[metadata.ShardID]metadata.BrokerID{}
	for _, s := range shards {
		homes[s.ID] = s.Home
	}

	gives := map[metadata.BrokerID]bool{}
	for _, t := range topics {
		for p, to := range t.Wanted {
			if from := homes[t.Shards[p]]; from != homes[to] {
				gives[from] = true
			}
		}
	}

	relieves := func(id metadata.ShardID) bool {
		_, known := homes[id]
		_, failed := resting[id]
		return known && !failed && !gives[homes[id]]
	}
	if !slices.ContainsFunc(targets, relieves) {
		return targets
	}
	return slices.DeleteFunc(targets, func(id metadata.ShardID) bool { return gives[homes[id]] })
}
