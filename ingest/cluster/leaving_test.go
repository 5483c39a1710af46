package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

func TestABrokerWhoseReplicaMovesAwaySeemsAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memory.New()
		leader, other := metadata.Replica{ID: 1, Broker: 1}, metadata.Replica{ID: 2, Broker: 2}
		row := metadata.Shard{ID: 7, Home: leader.Broker, Replicas: []metadata.Replica{leader}}
		_, err := metadata.CreateShards(t.Context(), store, metadata.Guard{Key: "none"}, []metadata.Shard{row})
		must(t, err)

		view, err := metadata.OpenView(t.Context(), store, metadata.ViewOptions{})
		must(t, err)
		t.Cleanup(view.Close)

		shards := Shards{Here: leader.Broker, View: view, Replicas: startLeader(t, view, leader)}
		<-time.After(time.Minute) // Then the leader knows who is in sync.

		// The row names a replica that Raft does not have.
		row.Replicas = append(row.Replicas, other)
		move := &metadata.Replacement{Old: other, New: metadata.Replica{ID: 3, Broker: 3}}

		for replacing, want := range map[*metadata.Replacement]bool{nil: false, move: true} {
			row.Replacing = replacing
			now := &metadata.Cluster{Shards: []*metadata.Shard{&row}}

			if shards.SeemsAlive(now, &metadata.Broker{ID: other.Broker, Replica: other.ID, Alive: true}) != want {
				t.Errorf("with the move %+v: expected the broker to seem alive: %v", replacing, want)
			}
		}
	})
}
