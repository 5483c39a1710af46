package controller

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"thermocline/metadata"
)

// Shards that were placed without regard to racks get as many racks as there are, up to one for each
// replica, in a single plan.
func TestShardsAreSpreadOverRacksThatComeLater(t *testing.T) {
	goal := Goal{Even: true, ShardsPerBroker: 2}
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		all := brokers(4 + rng.IntN(8))
		c := grown(t, all, 3+rng.IntN(len(all)-2))
		racks := map[string]bool{}
		for _, b := range all {
			b.Rack = fmt.Sprint(rng.IntN(4))
			racks[b.Rack] = true
		}

		_, c.Shards = Plan(c, goal)

		for _, s := range c.Shards {
			if found, want := racksOf(c, s), min(len(racks), 3); found != want {
				t.Fatalf("seed %d: expected shard %d in %d racks, found it in %d", seed, s.ID, want, found)
			}
		}
		if steps, _ := Plan(c, goal); len(steps) > 0 {
			t.Fatalf("seed %d: after the plan there is another: %+v", seed, steps)
		}
	}
}

func TestNothingMovesUntilEveryBrokerHasARack(t *testing.T) {
	goal := Goal{Even: true, ShardsPerBroker: 2}
	c := grown(t, brokers(6), 6)
	_, c.Shards = Plan(c, goal)
	c.Brokers[0].Rack = "a"

	if steps, _ := Plan(c, goal); len(steps) > 0 {
		t.Errorf("expected no step, found %+v", steps)
	}
}

func racksOf(c *metadata.Cluster, s *metadata.Shard) int {
	racks := map[string]bool{}
	for _, r := range s.Replicas {
		racks[c.Broker(r.Broker).Rack] = true
	}
	return len(racks)
}
