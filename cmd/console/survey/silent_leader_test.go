package survey

import (
	"testing"

	"thermocline/metadata"
)

func TestALeaderThatOnlyItsFollowersHear(t *testing.T) {
	c := &Cluster{Brokers: []Broker{{ID: 1, State: Ready}, {ID: 2, State: Silent}, {ID: 3, State: Away}}}
	told := map[metadata.BrokerID]vitals{1: {Report: Report{Followed: map[metadata.ShardID]metadata.BrokerID{5: 1, 6: 2, 7: 3}}}}

	// A broker that responds says itself whether it serves, and one that is down serves nobody.
	for id, want := range map[metadata.ShardID]metadata.BrokerID{5: metadata.NoBroker, 6: 2, 7: metadata.NoBroker, 8: metadata.NoBroker} {
		if found := silentLeader(c, id, told); found != want {
			t.Errorf("shard %d: expected the leader %d, found %d", id, want, found)
		}
	}
}
