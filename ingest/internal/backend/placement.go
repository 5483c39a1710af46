package backend

import (
	"encoding/binary"
	"slices"

	"thermocline/metadata"
)

// Placed is a shard as clients see it.
type Placed struct {
	Leader   int32   // -1 while unknown
	Term     int32   // -1 while unknown
	Replicas []int32 // the preferred leader first
	// Listed are the Replicas, and one that is joining once it leads or is in sync.
	Listed  []int32
	InSync  []int32
	Offline []int32
}

// Placement looks each shard up once for one request. It is not safe for concurrent use.
type Placement struct {
	cluster Cluster
	live    map[metadata.BrokerID]bool
	shards  map[metadata.ShardID]*Placed
}

// NewPlacement returns the placement on the brokers that are alive now.
func NewPlacement(c Cluster) *Placement {
	p := &Placement{cluster: c, live: map[metadata.BrokerID]bool{}, shards: map[metadata.ShardID]*Placed{}}
	for _, b := range c.Brokers() {
		p.live[b.ID] = true
	}
	return p
}

// Of returns a shard's placement.
func (p *Placement) Of(id metadata.ShardID) *Placed {
	if at, ok := p.shards[id]; ok {
		return at
	}

	at := &Placed{Leader: -1, Term: -1}
	p.shards[id] = at

	shard, ok := p.cluster.Shard(id)
	if !ok {
		return at
	}
	for _, b := range shard.Brokers() {
		at.Replicas = append(at.Replicas, int32(b))
	}

	set := p.cluster.InSync(id)
	leader, term, ok := p.cluster.Leader(id)

	at.Listed = at.Replicas
	if plan := shard.Replacing; plan != nil && !slices.Contains(at.Replicas, int32(plan.New.Broker)) {
		if joining := plan.New.Broker; ok && leader == joining || slices.Contains(set, joining) {
			at.Listed = append(slices.Clip(at.Replicas), int32(joining))
		}
	}

	for _, b := range at.Listed {
		switch {
		case !p.live[metadata.BrokerID(b)]:
			at.Offline = append(at.Offline, b)
		case set == nil || slices.Contains(set, metadata.BrokerID(b)):
			at.InSync = append(at.InSync, b)
		}
	}

	if ok {
		at.Term = int32(term)
		if p.live[leader] {
			at.Leader = int32(leader)
		}
	}
	return at
}

// Epoch returns the leader epoch of a partition whose shard is placed at, or -1 while unknown.
func (p *Placement) Epoch(at *Placed, topic *metadata.Topic, partition int32) int32 {
	if at.Term < 0 || len(topic.Wanted) > 0 && p.cluster.EpochMayFall(topic, partition) {
		return -1
	}
	return topic.EpochBase(partition) + at.Term
}

// LeaderHint returns a partition's leader and its epoch for a response with an error (KIP-951).
// It returns false if topic is nil, if they are unknown, or if the metadata names this broker
// although it does not lead.
func (s *Partitions) LeaderHint(place *Placement, topic *metadata.Topic, p int32) (leader, epoch int32, ok bool) {
	if topic == nil {
		return -1, -1, false
	}
	if newer, ok := s.Cluster.TopicByID(topic.ID); ok {
		topic = newer // The partition may have moved since the request came.
	}

	id := topic.ShardOf(p)
	at := place.Of(id)
	epoch = place.Epoch(at, topic, p)
	if at.Leader < 0 || epoch < 0 {
		return -1, -1, false
	}

	if metadata.BrokerID(at.Leader) == s.Cluster.Self() {
		if r, ok := s.Replicas.Replica(id); !ok || !r.Leadership().Ready {
			return -1, -1, false
		}
	}
	return at.Leader, epoch, true
}

// On returns the cluster as the clients of one listener see it: brokers have their addresses on
// that listener, and those without it count as offline. So no client is sent to a port that speaks
// another protocol, or to a network that it cannot reach.
func (s *Partitions) On(listener string) Cluster { return listenerView{s.Cluster, listener} }

type listenerView struct {
	Cluster
	listener string
}

func (v listenerView) Brokers() []metadata.Broker {
	all := v.Cluster.Brokers()
	with := make([]metadata.Broker, 0, len(all))
	for i := range all {
		if b, ok := all[i].On(v.listener); ok {
			with = append(with, b)
		}
	}
	return with
}

// Broker finds a live broker, with its address on a listener.
func (s *Partitions) Broker(id int32, listener string) (metadata.Broker, bool) {
	if b, ok := FindBroker(s.Cluster.Brokers(), metadata.BrokerID(id)); ok {
		return b.On(listener)
	}
	return metadata.Broker{}, false
}

// FindBroker finds a broker in a list.
func FindBroker(all []metadata.Broker, id metadata.BrokerID) (metadata.Broker, bool) {
	for i := range all {
		if all[i].ID == id {
			return all[i], true
		}
	}
	return metadata.Broker{}, false
}

// RackOf returns a broker's rack for a response, or nil if it has none.
func RackOf(b metadata.Broker) *string {
	if b.Rack == "" {
		return nil
	}
	return &b.Rack
}

// ReaderIndex tells which of a rack's n readers serves a partition. Each gets an equal share of
// a topic, in adjacent partitions: those lie together in segments, and come with one GET.
func ReaderIndex(topic *metadata.Topic, partition int32, n int) int {
	first := int(binary.BigEndian.Uint16(topic.ID[:]))
	return (first + int(partition)*n/len(topic.Shards)) % n
}
