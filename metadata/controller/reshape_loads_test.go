package controller

import (
	"cmp"
	"testing"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

// One broker leads only a busy shard. By number alone it would get ten more partitions, and 1.5 times the mean load.
func TestARequestToBalanceKeepsAnEvenLoadEven(t *testing.T) {
	ctx, store := context20(t), memory.New()
	g := newGrowing(t, 1, 3, 1, 60, evenLoad)
	g.topics = g.topics[1:]
	busy, rates := g.shards[0], g.rates["t0"]

	for p, id := range g.topics[0].Shards {
		if id == busy.ID {
			rates[p] *= 3
		}
	}
	for _, s := range g.shards[1:] {
		if s.Home == busy.Home {
			s.Home = busy.Home%3 + 1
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

	topic := view.Topic("t0")
	var own, total int64
	for p, id := range topic.Shards {
		total += rates[p]
		if cmp.Or(topic.Wanted[int32(p)], id) == busy.ID {
			own += rates[p]
		}
	}

	ratio := 3 * float64(own) / float64(total)
	if known := office.Report().LoadsKnown; ratio > 1.2 || !known {
		t.Errorf("expected up to 1.2 times the mean, by known loads, found %.2f and %v", ratio, known)
	}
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
