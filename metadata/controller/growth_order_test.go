package controller

import (
	"slices"
	"testing"
	"time"

	"thermocline/metadata"
)

func actionsOf(steps []Step) (actions []Action) {
	for _, s := range steps {
		actions = append(actions, s.Action)
	}
	slices.Sort(actions)
	return slices.Compact(actions)
}

// A replica that is copied over nearly full links delays their producers by many seconds.
func TestGrowthMovesPartitionsBeforeReplicasAndLeaders(t *testing.T) {
	c := grown(t, brokers(5), 3)
	c.Balanced.Shards, c.Loads = len(c.Shards), map[metadata.ShardID]metadata.Load{}
	for _, s := range c.Shards {
		c.Loads[s.ID] = metadata.Load{BytesPerSecond: 50e6}
	}

	var growth lastChange
	now, topic, g := time.Unix(1e9, 0), &metadata.Topic{}, evenGoal
	expect := func(when string, want ...Action) []*metadata.Shard {
		t.Helper()
		g.grown = growth.isRecent(c.Grown(), now)
		steps, shards := Plan(c, g)
		if found := actionsOf(afterPartitions(steps, c, []*metadata.Topic{topic}, g)); !slices.Equal(found, want) {
			t.Fatalf("%s: expected %v, found %v", when, want, found)
		}
		return shards
	}

	planned := expect("brokers have come", AddShard)
	c.Shards = append(c.Shards, planned[len(c.Shards):]...)
	expect("shards are added")

	c.Balanced.Shards, topic.Wanted = len(c.Shards), map[int32]metadata.ShardID{0: 7}
	expect("partitions move")

	g.Leaving = map[metadata.BrokerID]string{5: "it is drained"}
	expect("a broker leaves meanwhile", MoveLeader, MoveReplica)
	g.Leaving = nil

	wanted := topic.Wanted
	topic.Wanted = nil
	expect("partitions have moved, and the loads are outdated", MoveReplica)

	now, topic.Wanted = now.Add(growthSettles), wanted
	expect("partitions cannot move", MoveLeader, MoveReplica)
}

func TestABrokerWithoutLeadersGetsSomeWhileLoadsSettle(t *testing.T) {
	c := grown(t, brokers(3), 3)
	for _, s := range c.Shards {
		s.Home = max(s.Home, 2)
	}

	g := evenGoal
	g.grown = true
	_, shards := Plan(c, g)

	if led := slices.DeleteFunc(shards, func(s *metadata.Shard) bool { return s.Home != 1 }); len(led) != 2 {
		t.Errorf("expected broker 1 to lead two shards, found %d", len(led))
	}
}
