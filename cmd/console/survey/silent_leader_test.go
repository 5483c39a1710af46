package survey

import (
	"strings"
	"testing"

	"thermocline/metadata"
)

func TestALeaderThatOnlyItsFollowersHear(t *testing.T) {
	c := &Cluster{Brokers: []Broker{{ID: 1, State: Ready}, {ID: 2, State: Silent}, {ID: 3, State: Away}}}
	told := map[metadata.BrokerID]vitals{1: {Report: Report{Followed: map[metadata.ShardID]metadata.BrokerID{5: 1, 6: 2, 7: 3}}}}

	// A broker that responds says itself whether it serves, and one that is down serves nobody.
	for id := range metadata.ShardID(4) {
		c.Shards = append(c.Shards, Shard{ID: 5 + id, Leader: metadata.NoBroker, silentLeaders: silentLeaders(c, 5+id, told)})
	}
	c.judgeLeaders()
	judgeSilentLeaders(c)

	for i, want := range []string{"There is no leader for shards 5, 7 and 8", "It is not known whether partitions in shard 6 take writes: their followers have last heard broker 2"} {
		if len(c.Findings) != 2 || c.Findings[i].Level != Critical || !strings.HasPrefix(c.Findings[i].What, want) {
			t.Errorf("expected the critical finding %q, found %+v", want, c.Findings)
		}
	}
}

// Its clients are served for some seconds after its lease has lapsed.
func TestABrokerWithoutALeaseMayStillLead(t *testing.T) {
	c := &Cluster{
		Brokers: []Broker{{ID: 1, State: Ready}, {ID: 2, State: Ready}, {ID: 3, State: Away}},
		Shards:  []Shard{{ID: 7, Leader: metadata.NoBroker, Replicas: []Replica{{Broker: 1}, {Broker: 2}, {Broker: 3}}}},
	}

	c.judgeLeaders()
	if len(c.Findings) != 1 || !strings.Contains(c.Findings[0].What, "still leads") {
		t.Errorf("expected a finding that allows for such a leader, found %+v", c.Findings)
	}
}
