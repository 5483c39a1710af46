package controller

import (
	"math"
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

// Else `cluster balance` would say that the cluster is balanced before any replica has moved.
func TestARequestStaysOpenWhileReplicasWaitForPartitions(t *testing.T) {
	ctx, store := context20(t), memory.New()
	g := newGrowing(t, 1, 3, 1, 96, evenLoad)
	_, planned := Plan(g.cluster(5), evenGoal)
	g.shards, g.topics = append(g.shards, planned[len(g.shards):]...), g.topics[1:]

	office, now := grownOffice(ctx, t, store, g), time.Unix(0, 0)
	office.c.Now = func() time.Time { return now }
	view, goal := office.c.View, evenGoal
	goal.grown = true

	for range 3 {
		c := g.cluster(5)
		c.Balanced = view.Cluster().Balanced
		for _, b := range c.Brokers {
			b.StateVersion = math.MaxInt8
		}

		if err := office.reshape(ctx, c, &Wishes{Request: "now"}, goal); err != nil {
			t.Fatal(err)
		}
		if err := view.Wait(ctx, store.Revision()); err != nil {
			t.Fatal(err)
		}
		now = now.Add(loadsWait + RequestMeasuresFor)
	}

	if found, want := view.Cluster().Balanced, (metadata.Balanced{Shards: len(g.shards)}); found != want {
		t.Errorf("expected %+v, with the growth served and the request open, found %+v", want, found)
	}
}

func TestAPartitionThatTwoLeadersHaveToldOfCountsOnce(t *testing.T) {
	loads := partitionLoads{
		1: {Busy: map[string]map[int32]int64{"a": {0: 500}}},
		2: {Busy: map[string]map[int32]int64{"a": {0: 400}}},
	}
	if rate := loads.merged().Busy["a"][0]; rate != 500 {
		t.Errorf("expected the rate 500, found %d", rate)
	}
}
