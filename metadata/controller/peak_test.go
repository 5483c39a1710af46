package controller

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

// brokersWithRates makes one broker with one shard for each list, numbered from 1. The list
// has the rates of that shard's partitions. All belong to one topic, and are numbered from 0.
func brokersWithRates(rates ...[]int64) ([]*metadata.Shard, []*metadata.Topic, partitionLoads) {
	var shards []*metadata.Shard
	topic, loads := &metadata.Topic{Name: "t"}, partitionLoads{}

	for i, ofShard := range rates {
		id, home := metadata.ShardID(i+1), metadata.BrokerID(i+1)
		shards = append(shards, &metadata.Shard{ID: id, Home: home, Replicas: []metadata.Replica{{ID: metadata.ReplicaID(home), Broker: home}}})

		busy := map[int32]int64{}
		for _, rate := range ofShard {
			busy[int32(len(topic.Shards))] = rate
			topic.Shards = append(topic.Shards, id)
		}
		loads[id] = &metadata.PartitionLoads{Busy: map[string]map[int32]int64{topic.Name: busy}}
	}
	return shards, []*metadata.Topic{topic}, loads
}

// Partition 0 moves from the first broker to the second. The mean load is 100.
func TestAMoveIsWorseOnlyIfItClearlyRaisesThePeak(t *testing.T) {
	for name, c := range map[string]struct {
		first, second []int64
		want          bool
	}{
		"from 100 to 130":               {[]int64{30, 70}, []int64{100}, true},
		"from 100 to 110 is still even": {[]int64{10, 90}, []int64{100}, false},
		"from 150 to 152 is only noise": {[]int64{2, 48}, []int64{150}, false},
	} {
		shards, topics, loads := brokersWithRates(c.first, c.second)
		moves := []Relocation{{Topic: topics[0], Partition: 0, To: 2}}

		if worse := loads.getWorse(moves, shards, topics); worse != c.want {
			t.Errorf("%s: expected %v, found %v", name, c.want, worse)
		}
	}
}

func TestQuietPartitionsCountForThePeakLoad(t *testing.T) {
	shards, topics, loads := brokersWithRates([]int64{100}, []int64{50, 50})
	loads[2] = &metadata.PartitionLoads{Rest: 100} // A leader reports only the sum of its quiet partitions.

	if peak := peakLoad(nil, shards, topics, loads); peak != 1 {
		t.Errorf("expected equal loads, found a peak of %.2f times the mean", peak)
	}
}

// A swap would even out the second broker and the third, but each move pauses producers.
func TestSwapsMustRelieveTheBusiestBroker(t *testing.T) {
	for name, c := range map[string]struct {
		first     []int64
		wantMoves int
	}{
		"the second broker is the busiest":      {[]int64{50}, 2},
		"the first is, with a single partition": {[]int64{110}, 0},
	} {
		shards, topics, loads := brokersWithRates(c.first, []int64{50, 50}, []int64{1, 1})

		if moves := loads.swapsAlone(shards, topics); len(moves) != c.wantMoves {
			t.Errorf("%s: expected %d moves, found %+v", name, c.wantMoves, moves)
		}
	}
}

// Even numbers give broker 1 a second partition beside its busy one. Broker 7 is new, and must not stay empty for that.
func TestANewBrokerGetsPartitionsEvenIfThePeakRises(t *testing.T) {
	const newShard = 7
	three := []int64{10, 10, 10}
	shards, topics, loads := brokersWithRates([]int64{50}, three, three, three, three, three, nil)

	ctx, store := context20(t), memory.New()
	office := grownOffice(ctx, t, store, &growing{shards: shards, topics: topics})
	view := office.c.View

	for id, load := range loads {
		load.GrownFrom = newShard - 1
		if err := metadata.WriteLoad(ctx, store, id, metadata.Load{Partitions: load}); err != nil {
			t.Fatal(err)
		}
	}
	waitFor(ctx, t, view, "the loads", func(c *metadata.Cluster) bool { return toldLoads(c, view.Topics()) != nil })

	if err := office.spread(ctx, view.Cluster(), &Wishes{}, shards); err != nil {
		t.Fatal(err)
	}
	if wanted := view.Topics()[0].Wanted; !slices.Contains(slices.Collect(maps.Values(wanted)), newShard) {
		t.Errorf("expected a move to shard %d, found %v", newShard, wanted)
	}
}

// Scripts repeat `cluster balance` until the plan is empty.
func TestMovesThatARequestHasSkippedLeaveThePlan(t *testing.T) {
	three := []int64{10, 10, 10}
	shards, topics, loads := brokersWithRates([]int64{50}, three, three, three, three, three)

	ctx, store := context20(t), memory.New()
	office := grownOffice(ctx, t, store, &growing{shards: shards, topics: topics})
	view, wishes := office.c.View, Wishes{Request: "now"}
	office.c.Wishes = func() Wishes { return wishes }

	tellLoadsFor(t, office, wishes.Request, loads)

	expect := func(when string, planned bool) {
		t.Helper()
		if err := view.Wait(ctx, store.Revision()); err != nil {
			t.Fatal(err)
		}
		if r := office.Report(); len(r.Planned) > 0 != planned || len(r.Skipped) > 0 == planned {
			t.Errorf("%s: expected a plan: %v, found %v planned and %v skipped", when, planned, r.Planned, r.Skipped)
		}
	}
	expect("before the request", true)

	if err := office.spread(ctx, view.Cluster(), &wishes, shards); err != nil {
		t.Fatal(err)
	}
	expect("after it", false)

	uneven := metadata.Topic{Name: "u", ID: metadata.TopicID{2}, Shards: []metadata.ShardID{3, 3, 3}}
	if _, err := metadata.CreateTopic(ctx, store, uneven); err != nil {
		t.Fatal(err)
	}
	expect("with a new topic", true)
}

// The numbers are even, and no swap can relieve the first broker. Each request would pause producers for nothing.
func TestARequestMovesNothingBesideAPartitionThatOutweighsAll(t *testing.T) {
	shards, topics, loads := brokersWithRates([]int64{1300, 20}, []int64{40, 1}, []int64{40, 1})

	ctx, store := context20(t), memory.New()
	office := grownOffice(ctx, t, store, &growing{shards: shards, topics: topics})
	view, wishes := office.c.View, Wishes{Request: "now"}

	tellLoadsFor(t, office, wishes.Request, loads)
	waitFor(ctx, t, view, "the loads", func(c *metadata.Cluster) bool { return toldLoads(c, view.Topics()) != nil })

	if err := office.spread(ctx, view.Cluster(), &wishes, shards); err != nil {
		t.Fatal(err)
	}
	if wanted := view.Topics()[0].Wanted; len(wanted) > 0 {
		t.Errorf("expected no moves, found %v", wanted)
	}
}

// tellLoadsFor writes a pending request to balance, and the loads that all leaders have measured for it.
func tellLoadsFor(t *testing.T, office *Controller, request string, loads partitionLoads) {
	ctx, store := t.Context(), office.c.Store

	err := metadata.WriteBalanced(ctx, store, office.fence, metadata.Balanced{Shards: len(loads), Pending: request})
	for id, load := range loads {
		load.GrownFrom, load.Request = len(loads), request
		err = errors.Join(err, metadata.WriteLoad(ctx, store, id, metadata.Load{Partitions: load}))
	}
	if err != nil {
		t.Fatal(err)
	}
}
