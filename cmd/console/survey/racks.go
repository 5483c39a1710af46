package survey

import (
	"fmt"
	"maps"
	"slices"

	"thermocline/metadata"
	"thermocline/metadata/membership"
)

// judgeRacks names each rack whose loss would stop a shard or the embedded etcd. Where the
// brokers that run allow nothing better, that is a notice. A single rack counts as none.
func (c *Cluster) judgeRacks() {
	racks := c.racks()
	for _, rack := range slices.Sorted(maps.Keys(racks.running)) {
		var shards, unavoidable []metadata.ShardID
		for _, s := range c.Shards {
			switch group := brokersOf(s); {
			case racks.dependsOn(rack, group):
				shards = append(shards, s.ID)
			case len(racks.running) > 1 && len(group) > 2 && racks.holdsTooMany(rack, group):
				unavoidable = append(unavoidable, s.ID)
			}
		}
		if len(unavoidable) > 0 {
			c.find(Notice, "brokers", fmt.Sprintf("the loss of rack %s would leave %s without a majority, and the other racks have too few brokers to change that", rack, named("shard", unavoidable)),
				"Run brokers in at least three racks (`broker.rack`): replicas then move by themselves.")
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
	return r.holdsTooMany(rack, group) && places >= len(group)
}

// holdsTooMany tells whether a Raft group on these brokers loses its majority with a rack.
func (r racks) holdsTooMany(rack string, group []metadata.BrokerID) bool {
	inRack := 0
	for _, id := range group {
		if r.of[id] == rack {
			inRack++
		}
	}
	return inRack > (len(group)-1)/2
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
