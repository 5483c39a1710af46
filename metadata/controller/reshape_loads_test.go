package controller

import (
	"cmp"
	"testing"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

// One broker leads only a busy shard. By number alone it would get ten more partitions, and 1.5 times the mean load.
func TestARequestToBalanceKeepsAnEvenLoadEven(t *testing.T) {
	g := newGrowing(t, 1, 3, 1, 60, evenLoad)
	g.topics = g.topics[1:]
	busy, rates := g.shards[0], g.rates["t0"]

	for p, id := range g.topics[0].Shards {
		if id == busy.ID {
			rates[p] *= 3
		}
	}

	if ratio := loadAfterARequest(t, g); ratio > 1.2 {
		t.Errorf("expected up to 1.2 times the mean, found %.2f", ratio)
	}
}

// The brokers take 8, 6 and 4 parts. With equal numbers of partitions they would take 10, 4 and 4.
func TestARequestToBalanceLeavesRoomForABusyTopic(t *testing.T) {
	g := newGrowing(t, 1, 3, 2, 12, evenLoad)
	g.topics = g.topics[1:]
	g.topics[1].Shards = []metadata.ShardID{g.shards[0].ID}
	g.rates["t1"] = []int64{6 * g.rates["t0"][0]}

	if ratio := loadAfterARequest(t, g); ratio > 1.4 {
		t.Errorf("expected up to 1.4 times the mean, found %.2f", ratio)
	}
}

// loadAfterARequest leaves one broker only the first shard, balances, and returns how many times the mean the busiest has.
func loadAfterARequest(t *testing.T, g *growing) float64 {
	ctx, store, busy := context20(t), memory.New(), g.shards[0]
	for _, s := range g.shards[1:] {
		if s.Home == busy.Home {
			s.Home = busy.Home%3 + 1
		}
	}

	for i, topic := range g.topics[1:] { // The office creates the first.
		if _, err := metadata.CreateTopic(ctx, store, metadata.Topic{Name: topic.Name, ID: metadata.TopicID{2, byte(i)}, Shards: topic.Shards}); err != nil {
			t.Fatal(err)
		}
	}

	office := grownOffice(ctx, t, store, g)
	office.c.Wishes = func() Wishes { return Wishes{Request: "now"} }
	view := office.c.View
	spread := func() {
		if err := office.spread(ctx, view.Cluster(), new(office.c.Wishes()), view.Cluster().Shards); err != nil {
			t.Fatal(err)
		}
	}

	spread()
	if office.Report().LoadsKnown {
		t.Error("the report claims loads that no shard has told")
	}

	for id, told := range g.told() {
		told.GrownFrom, told.Request = 6, "now"
		if err := metadata.WriteLoad(ctx, store, id, metadata.Load{Partitions: told}); err != nil {
			t.Fatal(err)
		}
	}
	waitFor(ctx, t, view, "the loads", func(c *metadata.Cluster) bool { return toldLoads(c, view.Topics()) != nil })
	spread()

	if !office.Report().LoadsKnown {
		t.Error("the report does not say that the loads were known")
	}

	var peak, total int64
	led := map[metadata.BrokerID]int64{}
	for _, topic := range view.Topics() {
		for p, rate := range g.rates[topic.Name] {
			home := view.Cluster().Shard(cmp.Or(topic.Wanted[int32(p)], topic.Shards[p])).Home
			led[home] += rate
			total += rate
			peak = max(peak, led[home])
		}
	}
	return 3 * float64(peak) / float64(total)
}

// All shards take 6 MiB/s since partitions have moved, but only the first has told that.
func TestLeadersDoNotFollowOutdatedLoads(t *testing.T) {
	c := newGrowing(t, 1, 3, 1, 6, evenLoad).cluster(3)
	for _, s := range c.Shards {
		c.Loads[s.ID] = metadata.Load{BytesPerSecond: 3 << 20}
		if s.Home == c.Shards[0].Home {
			c.Loads[s.ID] = metadata.Load{BytesPerSecond: 12 << 20}
		}
	}
	c.Loads[c.Shards[0].ID] = metadata.Load{BytesPerSecond: 6 << 20}

	for _, moved := range []bool{false, true} {
		goal := evenGoal
		goal.moved = moved
		if steps, _ := Plan(c, goal); (len(steps) == 0) != moved {
			t.Errorf("partitions have moved: %v; expected steps only otherwise, found %+v", moved, steps)
		}
	}
}
