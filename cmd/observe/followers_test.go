package observe

import (
	"slices"
	"testing"

	"thermocline/cmd/console/survey"
	"thermocline/ingest/replica"
	"thermocline/ingest/sealing"
	"thermocline/wal/shard"
)

// Without Match, ok-to-stop would take the leader for an older release, and count on a follower that lags.
func TestALeaderTellsHowFarItsFollowersAre(t *testing.T) {
	b := Broker{ID: 1, Replicas: new(replica.Replicas), Store: Store{Sealing: new(sealing.Sealing)}}
	status := ShardStatus{Commit: 15, Voters: []ReplicaStatus{{Broker: 1}, {Broker: 2, Match: 10, KeepsUp: true}}}

	want := []survey.Replica{{Broker: 1, Follows: true}, {Broker: 2, Follows: true, Match: 10, Behind: 5}}
	if found := b.ledShard(&status).Replicas; !slices.Equal(found, want) {
		t.Errorf("expected %+v, found %+v", want, found)
	}
}

func TestALaggingFollowerCountsOnlyInARecordedSet(t *testing.T) {
	for recorded, want := range map[bool]float64{false: 2, true: 3} {
		status := shard.Status{Replica: 1, Peers: []shard.PeerStatus{{Replica: 2, KeepsUp: true}, {Replica: 3}}}
		status.Ready, status.InSync = true, shard.InSync{Members: []shard.ReplicaID{1, 2, 3}, Recorded: recorded}

		var found float64
		inSyncReplicas(&figures{shards: []shardFigures{{status: status}}}, func(n float64, _ ...string) { found = n })
		if found != want {
			t.Errorf("the set is recorded: %v; expected %v in sync, found %v", recorded, want, found)
		}
	}
}
