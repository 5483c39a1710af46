package controller

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

func TestQuietPartitionsShareTheRestOfTheirShard(t *testing.T) {
	topics := []*metadata.Topic{{Name: "a", Shards: []metadata.ShardID{1, 1, 2}}, {Name: "b", Shards: []metadata.ShardID{1, 2}}}
	loads := partitionLoads{
		1: {Busy: map[string]map[int32]int64{"a": {1: 500}}, Rest: 60},
		2: {Rest: 20},
	}

	rateOf := partitionRates(loads, topics)
	if busy, quiet := rateOf(topics[0], 1), rateOf(topics[0], 0); busy != 500 || quiet != 30 {
		t.Errorf("expected the rates 500 and 30, found %d and %d", busy, quiet)
	}
	if other := rateOf(topics[1], 1); other != 10 {
		t.Errorf("expected the rate 10 in the other shard, found %d", other)
	}
}

func TestSwapsLeavePinnedShardsAlone(t *testing.T) {
	for seed := range uint64(10) {
		g := newGrowing(t, seed, 3, 1, 96, skewedLoad)
		pinned := g.shards[0]
		pinned.Pinned = true
		_, g.shards = Plan(g.cluster(6), evenGoal)

		for _, r := range spreadByLoad(g.shards, g.topics, g.told()) {
			if from := r.Topic.Shards[r.Partition]; from == pinned.ID || r.To == pinned.ID {
				t.Fatalf("seed %d: shard %d is pinned, and a partition goes from %d to %d", seed, pinned.ID, from, r.To)
			}
		}
	}
}

// The controller reads the shards before the topics, and a reassignment may add a shard in between.
func TestSwapsLeaveAPartitionOfAnUnknownShardAlone(t *testing.T) {
	g := newGrowing(t, 1, 3, 1, 96, skewedLoad)
	_, g.shards = Plan(g.cluster(6), evenGoal)
	topic := g.topics[1]
	topic.Wanted = map[int32]metadata.ShardID{0: 99}

	for _, r := range spreadByLoad(g.shards, g.topics, g.told()) {
		if r.Topic == topic && r.Partition == 0 {
			t.Errorf("a partition that is wanted in a new shard goes to shard %d", r.To)
		}
	}
}

func TestIdleClusterIsSpreadByNumbers(t *testing.T) {
	g := newGrowing(t, 1, 3, 2, 96, func(int, int) int64 { return 0 })
	_, g.shards = Plan(g.cluster(6), evenGoal)

	if got, want := spreadByLoad(g.shards, g.topics, g.told()), Spread(g.shards, g.topics); !slices.Equal(got, want) {
		t.Errorf("expected the %d moves that numbers ask for, found %d others", len(want), len(got))
	}
}

func TestControllerSpreadsByTheLoadsInTheRows(t *testing.T) {
	ctx, store := context20(t), memory.New()
	g := newGrowing(t, 1, 3, 1, 96, skewedLoad)
	_, g.shards = Plan(g.cluster(6), evenGoal)
	g.topics = g.topics[1:]
	office := grownOffice(ctx, t, store, g)
	view := office.c.View

	spread := func() map[int32]metadata.ShardID {
		t.Helper()
		if err := office.spread(ctx, view.Cluster(), &Wishes{}, view.Cluster().Shards); err != nil {
			t.Fatal(err)
		}
		topic, err := metadata.GetTopic(ctx, store, "t0")
		if err != nil {
			t.Fatal(err)
		}
		return topic.Wanted
	}
	if wanted := spread(); len(wanted) > 0 {
		t.Fatalf("no leader has told its loads yet, and %d partitions are to move", len(wanted))
	}

	loads := g.told()
	for id, told := range loads {
		told.GrownFrom = 6
		if err := metadata.WriteLoad(ctx, store, id, metadata.Load{Partitions: told}); err != nil {
			t.Fatal(err)
		}
	}
	waitFor(ctx, t, view, "the loads", func(c *metadata.Cluster) bool { return len(c.Loads) == len(loads) })

	want := map[int32]metadata.ShardID{}
	for _, r := range spreadByLoad(g.shards, g.topics, loads) {
		want[r.Partition] = r.To
	}
	if got := spread(); !maps.Equal(got, want) {
		t.Errorf("expected the moves %v, found %v", want, got)
	}
}

// grownOffice writes g's shards and its one topic, as last spread over six shards. The controller's clock stands still.
func grownOffice(ctx context.Context, t *testing.T, store metadata.Store, g *growing) *Controller {
	t.Helper()
	fence, err := metadata.Campaign(ctx, store, 1, 0)
	if err != nil {
		t.Fatal(err)
	}

	var rows []metadata.Shard
	for _, s := range g.shards {
		rows = append(rows, *s)
	}
	_, shardsErr := metadata.CreateShards(ctx, store, fence, rows)
	_, topicErr := metadata.CreateTopic(ctx, store, metadata.Topic{Name: g.topics[0].Name, ID: metadata.TopicID{1}, Shards: g.topics[0].Shards})
	if err := errors.Join(shardsErr, topicErr, metadata.WriteBalanced(ctx, store, fence, metadata.Balanced{Shards: 6})); err != nil {
		t.Fatal(err)
	}

	now := func() time.Time { return time.Unix(0, 0) }
	return &Controller{c: Config{Store: store, View: openView(ctx, t, store), Now: now, Logger: slog.New(slog.DiscardHandler)}, fence: fence}
}

func TestAPinnedShardIsNoGrowth(t *testing.T) {
	c := grown(t, brokers(3), 3)
	c.Balanced.Shards = len(c.Shards)
	c.Shards = append(c.Shards, &metadata.Shard{ID: 7, Pinned: true})

	if c.Grown() {
		t.Error("a reassignment has made the leaders tell their loads, which the next growth would then use")
	}
}

// BenchmarkOneWideTopic is the controller's time for a topic with one busy partition among many quiet ones.
func BenchmarkOneWideTopic(b *testing.B) {
	oneBusy := func(rank, n int) int64 {
		if rank == 0 {
			return 100 * int64(n)
		}
		return 1000
	}

	for _, partitions := range []int{10_000, 30_000, 100_000} {
		b.Run(strconv.Itoa(partitions), func(b *testing.B) {
			g := newGrowing(b, 1, 3, 1, partitions, oneBusy)
			_, g.shards = Plan(g.cluster(6), evenGoal)
			loads := g.told()

			for b.Loop() {
				spreadByLoad(g.shards, g.topics, loads)
			}
		})
	}
}

func TestLikePartitionsAreTakenFromAllOverTheTopics(t *testing.T) {
	s := newSwapper([]*metadata.Shard{{ID: 1, Home: 1}, {ID: 2, Home: 2}})
	heavy, light := s.shards[0], s.shards[1]
	for topic := range 400 {
		s.led = append(s.led, map[metadata.BrokerID]int{})
		s.put(heavy, &weighed{topic: topic, rate: 1, from: 1, to: new(metadata.ShardID)})
	}

	var quarters [4]int
	for range 40 {
		p := s.appendSurplus(nil, heavy, light)[0]
		s.remove(heavy, p)
		quarters[p.topic/100]++
	}

	if min(quarters[0], quarters[1], quarters[2], quarters[3]) < 8 {
		t.Errorf("expected about 10 from each quarter of the topics, found %v", quarters)
	}
}
