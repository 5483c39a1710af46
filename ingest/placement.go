package ingest

import (
	"slices"

	"thermocline/metadata"
)

// placed is how a shard looks to clients: who leads it, and where it is.
type placed struct {
	leader   int32   // -1 while unknown
	term     int32   // -1 while unknown
	replicas []int32 // the preferred leader first
	inSync   []int32
	offline  []int32
}

// placement answers for shards within one request, each looked up once. It is
// not safe for concurrent use.
type placement struct {
	view   View
	live   map[metadata.BrokerID]bool
	shards map[metadata.ShardID]*placed
}

func newPlacement(v View) *placement {
	p := &placement{view: v, live: map[metadata.BrokerID]bool{}, shards: map[metadata.ShardID]*placed{}}
	for _, b := range v.Brokers() {
		p.live[b.ID] = true
	}
	return p
}

// of returns a shard's placement.
func (p *placement) of(id metadata.ShardID) *placed {
	if at, ok := p.shards[id]; ok {
		return at
	}
	at := &placed{leader: -1, term: -1}
	p.shards[id] = at
	shard, ok := p.view.Shard(id)
	if !ok {
		return at
	}
	for _, b := range shard.Brokers() {
		at.replicas = append(at.replicas, int32(b))
	}
	set := p.view.InSync(id)
	for _, b := range at.replicas {
		switch {
		case !p.live[metadata.BrokerID(b)]:
			at.offline = append(at.offline, b)
		case set == nil || slices.Contains(set, metadata.BrokerID(b)):
			at.inSync = append(at.inSync, b)
		}
	}
	leader, term, ok := p.view.Leader(id)
	if ok {
		at.term = int32(term)
		if p.live[leader] {
			at.leader = int32(leader)
		}
	}
	return at
}

// epoch is the leader epoch that clients see of a partition whose shard is at; -1 while unknown.
func (p *placement) epoch(at *placed, row *metadata.Topic, partition int32) int32 {
	if at.term < 0 || len(row.Wanted) > 0 && p.view.EpochMayFall(row, partition) {
		return -1
	}
	return row.EpochBase(partition) + at.term
}

// listenerView is the cluster as the clients of one listener see it: brokers have their
// addresses on it, and those without it count as away. So nobody is sent to a port that
// speaks another protocol, or to a network that is not theirs.
type listenerView struct {
	View
	listener string
}

func (v listenerView) Brokers() []metadata.Broker {
	all := v.View.Brokers()
	with := make([]metadata.Broker, 0, len(all))
	for i := range all {
		if b, ok := all[i].On(v.listener); ok {
			with = append(with, b)
		}
	}
	return with
}
