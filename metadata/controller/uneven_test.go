package controller

import (
	"testing"
	"time"

	"thermocline/metadata"
)

func TestLeadersWaitForTheLoadsOfAllShards(t *testing.T) {
	now := time.Unix(1e9, 0)
	office := &Controller{c: Config{Now: func() time.Time { return now }, ShardsPerBroker: evenGoal.ShardsPerBroker}}
	c := newGrowing(t, 1, 3, 1, 6, evenLoad).cluster(3)
	c.Balanced.Shards = len(c.Shards)

	expect := func(when string, after time.Duration, first, others int64, moves bool) {
		t.Helper()
		now = now.Add(after)
		for _, s := range c.Shards {
			c.Loads[s.ID] = metadata.Load{BytesPerSecond: others << 20}
			if s.Home == c.Shards[0].Home {
				c.Loads[s.ID] = metadata.Load{BytesPerSecond: first << 20}
			}
		}

		g, _ := office.goal(c, nil, &Wishes{})
		g.Even = true
		if steps, _ := Plan(c, g); (len(steps) > 0) != moves {
			t.Errorf("%s: expected moves: %v, found %+v", when, moves, steps)
		}
	}

	expect("one broker has reported", 0, 12, 0, false)
	expect("the others are about to", 5*time.Minute, 12, 0, false)
	expect("all have reported", time.Second, 12, 12, false)
	expect("the load turns uneven", time.Hour, 12, 0, false)
	expect("it stays so", unevenFor, 12, 0, true)

	office.uneven.forget()
	expect("nobody could report", unevenFor, 12, 0, false)

	home := c.Shards[0].Home
	c.Shards[0].Home = c.Shards[1].Home
	expect("a leader is to move for the numbers", time.Second, 0, 0, true)
	c.Shards[0].Home = home
	expect("that has not counted as an uneven load", unevenFor, 12, 0, false)
}

func TestABrokerThatLeadsManyShardsGivesSomeUp(t *testing.T) {
	c := newGrowing(t, 1, 3, 1, 6, evenLoad).cluster(3)
	c.Balanced.Shards = len(c.Shards)
	for _, s := range c.Shards {
		s.Home = c.Shards[0].Home
	}

	// After a drain, brokers have more shards each than the setting says.
	g := evenGoal
	g.ShardsPerBroker = 1
	if steps, _ := Plan(c, g); len(steps) != 4 {
		t.Errorf("expected that four of six leaders move, found %+v", steps)
	}
}

func TestLeadersOfOneBusyBroker(t *testing.T) {
	for name, tc := range map[string]struct {
		each, pinned   int
		waiting, moves bool
	}{
		"with many shards":                    {each: 9, moves: true},
		"pinned shards do not end their wait": {each: 2, pinned: 2, waiting: true},
	} {
		all := brokers(3)
		c := metadata.NewCluster(metadata.ClusterInfo{}, all, nil, nil)
		c.Loads = map[metadata.ShardID]metadata.Load{}

		for i := range 3*tc.each + tc.pinned {
			s := &metadata.Shard{ID: metadata.ShardID(i + 1), Home: all[i/tc.each%3].ID, Pinned: i >= 3*tc.each}
			for _, b := range all {
				s.Replicas = append(s.Replicas, replicaOn(b))
			}
			c.Shards = append(c.Shards, s)
			if i < tc.each {
				c.Loads[s.ID] = metadata.Load{BytesPerSecond: 20 << 20}
			}
		}

		if steps, _ := Plan(c, Goal{Even: true, ShardsPerBroker: 2, moved: tc.waiting}); (len(steps) > 0) != tc.moves {
			t.Errorf("%s: expected moves: %v, found %+v", name, tc.moves, steps)
		}
	}
}

// clusterLeading has a broker for each list, which leads shards with those loads in MiB/s.
func clusterLeading(loads [][]int64) *metadata.Cluster {
	all := brokers(len(loads))
	c := metadata.NewCluster(metadata.ClusterInfo{}, all, nil, nil)
	c.Loads = map[metadata.ShardID]metadata.Load{}

	for i, home := range all {
		for _, load := range loads[i] {
			s := &metadata.Shard{ID: metadata.ShardID(len(c.Shards) + 1), Home: home.ID}
			for _, b := range all {
				s.Replicas = append(s.Replicas, replicaOn(b))
			}
			c.Shards = append(c.Shards, s)
			c.Loads[s.ID] = metadata.Load{BytesPerSecond: load << 20}
		}
	}
	return c
}

func TestIdleLeadersLeaveABusyBrokerThatHasTooMany(t *testing.T) {
	c := clusterLeading([][]int64{{100, 0, 0, 0}, {0}, {0}})
	if steps, _ := Plan(c, Goal{Even: true, ShardsPerBroker: 2}); len(steps) != 2 {
		t.Errorf("expected that two leaders move, found %+v", steps)
	}
}

func TestAMoveForTheNumbersDoesNotHideOneForTheLoad(t *testing.T) {
	// The third broker gets a leader either way: the first one's for the load, the second one's for the numbers.
	c := clusterLeading([][]int64{{20, 20}, {0, 0, 0}, {0}})
	if !movesForLoad(c, Goal{ShardsPerBroker: 2}) {
		t.Error("expected a move for the load")
	}
}
