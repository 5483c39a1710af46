package controller

import (
	"testing"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

// `cluster balance` then prints "No partition was moved."
func TestARequestCountsAsUnmovedOnlyIfNoPartitionMoves(t *testing.T) {
	for name, c := range map[string]struct {
		second   []int64
		underWay map[int32]metadata.ShardID
		unmoved  bool
	}{
		"all is even":                  {second: []int64{10, 10, 10}, unmoved: true},
		"it moves one":                 {second: []int64{10}},
		"an earlier move is under way": {second: []int64{10}, underWay: map[int32]metadata.ShardID{0: 2}},
	} {
		t.Run(name, func(t *testing.T) {
			shards, topics, loads := brokersWithRates([]int64{10, 10, 10}, c.second)

			ctx, store := context20(t), memory.New()
			office := grownOffice(ctx, t, store, &growing{shards: shards, topics: topics})
			view, wishes := office.c.View, Wishes{Request: "now"}
			office.c.Wishes = func() Wishes { return wishes }

			if _, err := want(ctx, store, view.Topics()[0], c.underWay); err != nil {
				t.Fatal(err)
			}
			tellLoadsFor(t, office, wishes.Request, loads)
			if err := view.Wait(ctx, store.Revision()); err != nil {
				t.Fatal(err)
			}

			if err := office.spread(ctx, view.Cluster(), &wishes, shards); err != nil {
				t.Fatal(err)
			}
			if r := office.Report(); !r.LoadsKnown || r.Unmoved != c.unmoved {
				t.Errorf("expected known loads, and unmoved: %v, found %v and %v", c.unmoved, r.LoadsKnown, r.Unmoved)
			}
		})
	}
}
