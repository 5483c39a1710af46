package cluster

import (
	"context"
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

// The answer to who makes a topic waits for its shards' first leaders, and
// for no others; without leaders it comes all the same.
func TestNewTopicWaitsForLeaders(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	store := memory.New()
	view, err := metadata.OpenView(ctx, store, metadata.ViewOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	lease, err := store.Lease(ctx, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	fence, err := metadata.Campaign(ctx, store, 1, lease.ID)
	if err != nil {
		t.Fatal(err)
	}
	home := []metadata.Replica{{ID: 7, Broker: 1}}
	rev, err := metadata.CreateShards(ctx, store, fence, []metadata.Shard{
		{ID: 1, Home: 1, Replicas: home}, {ID: 2, Home: 1, Replicas: home}, {ID: 3, Home: 1, Replicas: home},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := view.Wait(ctx, rev); err != nil {
		t.Fatal(err)
	}
	if n := len(view.Cluster().Shards); n != 3 {
		t.Fatalf("expected 3 shards, found %d", n)
	}
	c := &topics{view: view, store: store}
	lead := func(id metadata.ShardID) {
		if err := metadata.WriteHint(ctx, store, metadata.LeaderHint{Shard: id, Broker: 1, Term: 2}); err != nil {
			t.Fatal(err)
		}
	}
	returned := make(chan bool, 1)
	go func() {
		c.waitLeaders(ctx, []metadata.ShardID{1, 2, 1}, time.Minute)
		_, one := view.Cluster().Leader(1)
		_, two := view.Cluster().Leader(2)
		returned <- one && two
	}()
	lead(1)
	lead(2)
	if both := <-returned; !both {
		t.Error("expected the answer to wait for the leaders of shards 1 and 2")
	}
	short, stop := context.WithTimeout(ctx, 40*time.Millisecond) // of which a quarter is waited
	defer stop()
	c.waitLeaders(short, []metadata.ShardID{3}, time.Minute)
	if _, led := view.Cluster().Leader(3); led {
		t.Error("shard 3 has a leader: nobody said so")
	}
}
