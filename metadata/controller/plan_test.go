package controller

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"thermocline/metadata"
)

// grown is a cluster that began with some of its brokers.
func grown(t testing.TB, all []*metadata.Broker, first int) *metadata.Cluster {
	t.Helper()
	rows, err := initialShards(all[:first], 2*first, 3)
	if err != nil {
		t.Fatal(err)
	}
	c := metadata.NewCluster(metadata.ClusterInfo{}, all, nil, nil)
	for i := range rows {
		c.Shards = append(c.Shards, &rows[i])
	}
	return c
}

// Whatever the racks, the loads and who leaves: no shard has two replicas on a broker, or fewer racks
// than it had, who leaves has nothing, and a plan that was carried out is followed by none.
func TestRandomPlans(t *testing.T) {
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 0))
		all := brokers(4 + rng.IntN(8))
		for _, b := range all {
			b.Rack = fmt.Sprint(rng.Uint64N(1 + seed%4))
		}
		c := grown(t, all, 3+rng.IntN(len(all)-2))
		c.Loads = map[metadata.ShardID]metadata.Load{}
		for _, s := range c.Shards {
			c.Loads[s.ID] = metadata.Load{BytesPerSecond: rng.Int64N(1 << rng.IntN(28))}
		}
		leaving := all[rng.IntN(len(all))]
		leaving.Alive = seed%2 == 0
		g := Goal{Leaving: map[metadata.BrokerID]string{leaving.ID: "it leaves"}, Even: true, ShardsPerBroker: 2}
		racks := func(s *metadata.Shard) int {
			in := map[string]bool{}
			for _, r := range s.Replicas {
				if r.Broker != leaving.ID {
					in[c.Broker(r.Broker).Rack] = true
				}
			}
			return len(in)
		}
		_, after := Plan(c, g)
		for _, s := range after {
			on, was := slices.Compact(slices.Sorted(slices.Values(s.Brokers()))), c.Shard(s.ID)
			if len(on) != 3 || slices.Contains(on, leaving.ID) || !slices.Contains(on, s.Home) || was != nil && racks(s) < racks(was) {
				t.Fatalf("seed %d: %+v has become %+v", seed, was, s)
			}
		}
		g.grown = len(after) > len(c.Shards)
		c.Shards = after
		if steps, _ := Plan(c, g); len(steps) > 0 {
			t.Fatalf("seed %d: after the plan there is another: %+v", seed, steps)
		}
	}
}

func TestNewBrokersGetTheirShares(t *testing.T) {
	_, shards := Plan(grown(t, brokers(6), 3), Goal{Even: true, ShardsPerBroker: 2})
	topics := []*metadata.Topic{{Name: "wide", Shards: slices.Repeat([]metadata.ShardID{1, 2, 3, 4, 5, 6}, 2)}}
	for i := range 12 {
		topics = append(topics, &metadata.Topic{Shards: []metadata.ShardID{metadata.ShardID(1 + i%6)}})
	}
	if moves := (&Wishes{NoSharedStore: true}).spread(shards, topics, nil); len(moves) > 0 {
		t.Errorf("what cannot move does: %v", moves)
	}
	moves := Spread(shards, topics)
	for _, m := range moves {
		m.Topic.Shards[m.Partition] = m.To
	}
	var shares [7]struct{ replicas, leads, wide, all int }
	for _, s := range shards {
		shares[s.Home].leads++
		for _, r := range s.Replicas {
			shares[r.Broker].replicas++
		}
	}
	for _, topic := range topics {
		for _, id := range topic.Shards {
			if shares[shards[id-1].Home].all++; topic.Name == "wide" {
				shares[shards[id-1].Home].wide++
			}
		}
	}
	if got := fmt.Sprint(slices.Compact(shares[1:]), len(moves)); got != "[{6 2 2 4}] 12" {
		t.Errorf("expected the same for all brokers, by 12 moves, found %s", got)
	}
}

// Each pair of shards between which partitions go costs a freeze and a pause.
func TestSpreadTakesFewRoutes(t *testing.T) {
	for _, n := range [][2]int{{3, 6}, {30, 40}, {30, 60}} {
		_, shards := Plan(grown(t, brokers(n[1]), n[0]), Goal{Even: true, ShardsPerBroker: 2})
		rng, topics, all := rand.New(rand.NewPCG(1, 0)), make([]*metadata.Topic, 500), 0
		has := map[metadata.BrokerID]int{}
		for i := range topics {
			topics[i] = &metadata.Topic{}
			for range []int{1, 3, 6, 12, 12, 50}[rng.IntN(6)] {
				s := shards[all%(2*n[0])]
				topics[i].Shards, all = append(topics[i].Shards, s.ID), all+1
				has[s.Home]++
			}
		}
		routes := map[[2]metadata.ShardID]bool{}
		for _, m := range Spread(shards, topics) {
			from := m.Topic.Shards[m.Partition]
			routes[[2]metadata.ShardID{from, m.To}] = true
			has[shards[from-1].Home]--
			has[shards[m.To-1].Home]++
		}
		counts := slices.Sorted(maps.Values(has))
		t.Logf("from %d to %d brokers: %d routes, %d to %d partitions", n[0], n[1], len(routes), counts[0], counts[n[1]-1])
		if len(routes) > 25*n[0] || counts[n[1]-1]-counts[0] > 1 {
			t.Error("expected 25 routes from a broker at most, and equal shares")
		}
	}
}

func TestLeadersFollowLoad(t *testing.T) {
	c := grown(t, brokers(3), 3)
	c.Loads = map[metadata.ShardID]metadata.Load{1: {BytesPerSecond: 50e6}, 4: {BytesPerSecond: 40e6}} // both at home on broker 1
	if steps, shards := Plan(c, Goal{Even: true, ShardsPerBroker: 2}); len(steps) != 1 || shards[0].Home == shards[3].Home {
		t.Errorf("two busy shards on one broker: %+v", steps)
	}
	for _, s := range c.Shards {
		c.Loads[s.ID] = metadata.Load{BytesPerSecond: 40e6 + 2e6*int64(s.ID)}
	}
	if steps, _ := Plan(c, Goal{Even: true, ShardsPerBroker: 2}); len(steps) > 0 {
		t.Errorf("leaders move for a small difference: %+v", steps)
	}
}

func TestReplicasThatCannotMove(t *testing.T) {
	for name, c := range map[string]struct {
		change func(all []*metadata.Broker, s *metadata.Shard)
		want   string
	}{
		"nothing in the way":                  {func([]*metadata.Broker, *metadata.Shard) {}, "move replica 4"},
		"no majority":                         {func(all []*metadata.Broker, _ *metadata.Shard) { all[1].Alive, all[2].Alive = false, false }, "stay -1"},
		"the taker has yet to delete its log": {func(all []*metadata.Broker, s *metadata.Shard) { s.Left = []metadata.Replica{replicaOn(all[3])} }, "stay -1"},
		"the taker has died": {func(all []*metadata.Broker, s *metadata.Shard) {
			all[3].Alive, s.Replacing = false, &metadata.Replacement{Old: replicaOn(all[2]), New: replicaOn(all[3])}
		}, "move replica 3"},
	} {
		all := brokers(4)
		cl := grown(t, all, 3)
		cl.Shards = cl.Shards[:1]
		c.change(all, cl.Shards[0])
		steps, _ := Plan(cl, Goal{Leaving: map[metadata.BrokerID]string{3: "it leaves"}})
		if last := steps[len(steps)-1]; fmt.Sprint(last.Action, " ", last.To) != c.want {
			t.Errorf("%s: expected %s, found %+v", name, c.want, steps)
		}
	}
}

func TestReplaceAfter(t *testing.T) {
	now, all := time.Unix(0, 0), brokers(4)
	office, cl := &Controller{c: Config{Now: func() time.Time { return now }}}, grown(t, all, 3)
	leaves := func(after time.Duration, alive bool) bool {
		now, all[0].Alive = now.Add(after), alive
		g, _ := office.goal(cl, nil, &Wishes{ReplaceAfter: time.Minute})
		return len(g.Leaving) > 0
	}
	if leaves(0, false) || leaves(59*time.Second, false) || leaves(0, true) || leaves(time.Hour, false) {
		t.Error("a broker is replaced that has not been away for a minute on end")
	}
	if office.presence.forget(); leaves(time.Hour, false) || !leaves(time.Minute, false) {
		t.Error("expected a minute from when the metadata store was back")
	}
}
