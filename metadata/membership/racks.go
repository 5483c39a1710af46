package membership

import (
	"slices"

	"thermocline/metadata"
)

// racksLevel is the feature level from which brokers choose members by rack. An older one would
// remove the member that has just joined, again and again.
const racksLevel = 8

// byRack tells whether racks count: every broker that is not drained has one, and decides by it.
func (s State) byRack() bool {
	for _, b := range s.Cluster.Brokers {
		drained := slices.Contains(s.Drained, b.ID)
		follows := b.StateVersion >= racksLevel && b.EtcdAddr != ""
		if !follows && (b.Alive || !drained) || b.Rack == "" && !drained {
			return false
		}
	}
	return true
}

// inRackOf counts the voting members that stay in a broker's rack. It is 0 where racks do not count.
func (s State) inRackOf(id metadata.BrokerID) int {
	broker := s.Cluster.Broker(id)
	if broker == nil || !s.byRack() {
		return 0
	}

	n := 0
	for _, m := range s.Members {
		b := s.Cluster.Broker(m.Broker)
		if b != nil && b.Rack == broker.Rack && !m.Learner && !slices.Contains(s.Drained, b.ID) {
			n++
		}
	}
	return n
}

// inUnusedRacks returns the candidates that should take the place of a member that shares its rack.
// There are none while a member is away, or if two racks are all there is: one of those has a majority anyway.
func (s State) inUnusedRacks(candidates []metadata.BrokerID) []metadata.BrokerID {
	shared := false
	racks := map[string]bool{}
	for _, m := range s.Members {
		if !s.Cluster.Alive(m.Broker) {
			return nil
		}
		shared = shared || s.inRackOf(m.Broker) > 1
		racks[s.Cluster.Broker(m.Broker).Rack] = true
	}

	var unused []metadata.BrokerID
	for _, id := range candidates {
		racks[s.Cluster.Broker(id).Rack] = true
		if s.inRackOf(id) == 0 {
			unused = append(unused, id)
		}
	}

	if !shared || len(racks) < Size {
		return nil
	}
	return unused
}
