package survey

import (
	"fmt"
	"testing"

	"thermocline/metadata"
	"thermocline/metadata/membership"
)

func TestTheLinksThatAStopNeeds(t *testing.T) {
	c := &Cluster{etcdMembers: []membership.Member{{Broker: 1}, {Broker: 2}, {Broker: 3}}}
	for _, on := range [][3]metadata.BrokerID{{4, 5, 6}, {5, 6, 4}, {1, 4, 5}} {
		c.Shards = append(c.Shards, Shard{Replicas: []Replica{{Broker: on[0]}, {Broker: on[1]}, {Broker: on[2]}}})
	}

	for id, want := range map[metadata.BrokerID]string{
		4: "{map[1:[5] 5:[6 1] 6:[5]] []}",
		2: "{map[1:[3] 3:[1]] [1 2 3]}",
		7: "{map[] []}",
	} {
		if found := fmt.Sprint(linksNeededWithout(c, id)); found != want {
			t.Errorf("without broker %d: expected %s, found %s", id, want, found)
		}
	}
}
