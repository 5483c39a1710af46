package controller

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

// twoTriples are the twelve shards of six brokers.
func twoTriples() (shards []*metadata.Shard) {
	for id := range 12 {
		triple := id / 6 * 3
		row := &metadata.Shard{ID: metadata.ShardID(id + 1), Home: metadata.BrokerID(triple + id%3 + 1)}
		for i := range 3 {
			row.Replicas = append(row.Replicas, metadata.Replica{ID: metadata.ReplicaID(triple + i + 1), Broker: metadata.BrokerID(triple + i + 1)})
		}
		shards = append(shards, row)
	}
	return shards
}

// Six topics have one busy partition each, so each broker can lead one.
func TestBusyPartitionsOfDifferentTopicsAreSpread(t *testing.T) {
	const seeds, brokers, topicCount = 100, 6, 60
	shards := twoTriples()

	for name, x := range map[string]struct{ width, shardsBefore, rounds int }{
		"growth, topics of one partition":    {1, 6, 1},
		"growth, topics of two partitions":   {2, 6, 1},
		"request, topics of one partition":   {1, 12, 1},
		"request, topics of four partitions": {4, 12, 2}, // One request adds only a few routes.
	} {
		busiest := map[int]int{}
		for seed := range uint64(seeds) {
			var topics []*metadata.Topic
			for i := range topicCount {
				topic := &metadata.Topic{Name: fmt.Sprint("t", i)}
				for p := range x.width {
					topic.Shards = append(topic.Shards, shards[(i*x.width+p)%x.shardsBefore].ID)
				}
				topics = append(topics, topic)
			}

			told := &metadata.PartitionLoads{Busy: map[string]map[int32]int64{}}
			for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(topicCount)[:brokers] {
				told.Busy[topics[i].Name] = map[int32]int64{0: 10 << 20}
			}
			for range x.rounds {
				for _, m := range spreadByLoad(shards, topics, partitionLoads{1: told}) {
					m.Topic.Shards[m.Partition] = m.To
				}
			}

			if more := Spread(shards, topics); len(more) > 0 {
				t.Fatalf("%s, seed %d: the swaps have left numbers uneven: %v", name, seed, more)
			}
			led := map[metadata.BrokerID]int{}
			for _, topic := range topics {
				if told.Busy[topic.Name] != nil {
					led[shards[topic.Shards[0]-1].Home]++
				}
			}
			busiest[slices.Max(slices.Collect(maps.Values(led)))]++
		}

		if busiest[1] != seeds {
			t.Errorf("%s: expected one busy partition on each broker, found these seeds by the most on one: %v", name, busiest)
		}
	}
}

func TestARequestToBalanceAsksForTheLoads(t *testing.T) {
	ctx, store := context20(t), memory.New()
	g := newGrowing(t, 1, 3, 1, 96, evenLoad)
	for p, id := range g.topics[1].Shards {
		if id == 1 {
			g.rates["t0"][p] *= 3
		}
	}
	g.topics = g.topics[1:]
	office := grownOffice(ctx, t, store, g) // It has not grown: the shards are the six of before.
	view := office.c.View

	for _, request := range []string{"first", "second"} {
		spread := func() {
			t.Helper()
			if err := office.spread(ctx, view.Cluster(), &Wishes{Request: request}, view.Cluster().Shards); err != nil {
				t.Fatal(err)
			}
		}

		spread()
		waitFor(ctx, t, view, "the leaders are asked", (*metadata.Cluster).NeedsLoads)
		spread()
		if view.Cluster().Balanced.Request == request {
			t.Fatalf("the %s request was served without loads, or with old ones", request)
		}

		for id, told := range g.told() {
			told.GrownFrom, told.Request = 6, request
			if err := metadata.WriteLoad(ctx, store, id, metadata.Load{Partitions: told}); err != nil {
				t.Fatal(err)
			}
		}
		waitFor(ctx, t, view, "the loads", func(c *metadata.Cluster) bool { return toldLoads(c, view.Topics()) != nil })
		spread()

		topic, err := metadata.GetTopic(ctx, store, "t0")
		if c := view.Cluster(); err != nil || len(topic.Wanted) == 0 || c.Balanced.Request != request || c.NeedsLoads() {
			t.Fatalf("expected moves for the %s request, found %+v, %+v, %v", request, topic, c.Balanced, err)
		}
	}
}

// Rates that are measured over a minute differ by chance.
func TestOnlyAClearlyUnevenLoadCountsForARequest(t *testing.T) {
	shards := grown(t, brokers(3), 3).Shards
	for first, want := range map[int64]bool{10_000: false, 14_000: false, 20_000: true} {
		loads := partitionLoads{}
		for _, s := range shards {
			loads[s.ID] = &metadata.PartitionLoads{Rest: 10_000}
		}
		loads[1] = &metadata.PartitionLoads{Busy: map[string]map[int32]int64{"t": {0: first}}}

		if loads.areUneven(shards) != want {
			t.Errorf("one shard has %d, and five have 10000: expected that this is uneven: %v", first, want)
		}
	}

	if (partitionLoads{1: {Rest: 5}}).areUneven(shards) {
		t.Error("expected a few bytes in an idle cluster to be no reason for moves")
	}
}
