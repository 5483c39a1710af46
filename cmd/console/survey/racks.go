package survey

import (
	"fmt"
	"maps"
	"slices"

	"thermocline/metadata"
	"thermocline/metadata/membership"
)

// judgeRacks names each rack whose loss would stop a shard or the embedded etcd. It is silent where
// the brokers that run allow nothing better.
func (c *Cluster) judgeRacks() {
	racks := c.racks()
	for _, rack := range slices.Sorted(maps.Keys(racks.running)) {
		var shards []metadata.ShardID
		for _, s := range c.Shards {
			if racks.dependsOn(rack, brokersOf(s)) {
				shards = append(shards, s.ID)
			}
		}
		if len(shards) > 0 {
			c.find(Warning, "brokers", fmt.Sprintf("the loss of rack %s would leave %s without a majority", rack, named("shard", shards)),
				"Balancing moves replicas to other racks: `thermocline cluster plan` shows what it waits for. Replicas that were assigned by hand stay where they are.")
		}

		if racks.dependsOn(rack, votersOf(c.etcdMembers)) {
			c.find(Warning, "brokers", fmt.Sprintf("the loss of rack %s would leave the embedded etcd without a majority", rack),
				"A broker of another rack becomes a member by itself, once all members run, and all brokers have version 0.3.0 or later, no `etcd.endpoints`, and etcd ports of their own.")
		}
	}
}

// racks is where the brokers are.
type racks struct {
	of map[metadata.BrokerID]string
	// running counts the brokers of each rack that can take replicas.
	running map[string]int
}

// racks is empty unless every broker that takes replicas has a rack.
func (c *Cluster) racks() racks {
	r := racks{of: map[metadata.BrokerID]string{}, running: map[string]int{}}
	for _, b := range c.Brokers {
		r.of[b.ID] = b.Rack
		if b.Reader || b.Drained || b.State == Away {
			continue
		}
		if b.Rack == "" {
			return racks{}
		}
		r.running[b.Rack]++
	}
	return r
}

// dependsOn tells whether a Raft group on these brokers loses its majority with a rack, although it
// could be placed so that any one rack may fail.
func (r racks) dependsOn(rack string, group []metadata.BrokerID) bool {
	mayFail := (len(group) - 1) / 2

	places := 0
	for _, brokers := range r.running {
		places += min(brokers, mayFail)
	}

	inRack := 0
	for _, id := range group {
		if r.of[id] == rack {
			inRack++
		}
	}
	return inRack > mayFail && places >= len(group)
}

func brokersOf(s Shard) (ids []metadata.BrokerID) {
	for _, r := range s.Replicas {
		ids = append(ids, r.Broker)
	}
	return ids
}

func votersOf(members []membership.Member) (ids []metadata.BrokerID) {
	for _, m := range members {
		if !m.Learner {
			ids = append(ids, m.Broker)
		}
	}
	return ids
}
