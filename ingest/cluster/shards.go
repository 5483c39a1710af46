package cluster

import (
	"slices"

	"thermocline/ingest/reader"
	"thermocline/ingest/replica"
	"thermocline/metadata"
	"thermocline/wal/shard"
)

// Shards tells who leads each shard and who follows. What a replica of this broker knows
// counts for more than the hints in the metadata.
type Shards struct {
	Here     metadata.BrokerID // this broker
	View     *metadata.View
	Replicas *replica.Replicas
	Leaders  *reader.Leaders // of a reader, which has no replicas; else nil
}

// Shard is a shard's row in the metadata.
func (s *Shards) Shard(id metadata.ShardID) (metadata.Shard, bool) {
	row := s.View.Cluster().Shard(id)
	if row == nil {
		return metadata.Shard{}, false
	}
	return *row, true
}

// Leader asks this broker's own replica first; the hint in the metadata store
// is for shards that live elsewhere.
func (s *Shards) Leader(id metadata.ShardID) (metadata.BrokerID, uint64, bool) {
	if s.Leaders != nil {
		hint, ok := s.Leaders.Leader(id)
		return hint.Broker, hint.Term, ok
	}
	now := s.View.Cluster()
	hint, hinted := now.Leader(id)
	if own, ok := s.Replicas.Get(id); ok {
		l := own.Leadership()
		if row := now.Shard(id); row != nil && l.Leader != 0 && (!hinted || l.Term >= hint.Term) {
			if at, ok := row.BrokerOf(metadata.ReplicaID(l.Leader)); ok {
				return at, l.Term, true
			}
		}
		// Deposed, and no hint can tell by whom: its consumers would wait here for good.
		if l.Leader == 0 && hint.Broker == s.Here && (!l.Electing || !s.View.Health().Healthy) {
			return metadata.NoBroker, hint.Term, false
		}
	}
	return hint.Broker, hint.Term, hinted
}

// Outdated tells that the metadata store does not respond, so its hints may name leaders that have died.
func (s *Shards) Outdated() bool { return !s.View.Health().Healthy }

// EpochMayFall is metadata.Cluster.EpochMayFall.
func (s *Shards) EpochMayFall(t *metadata.Topic, partition int32) bool {
	return s.View.Cluster().EpochMayFall(t, partition)
}

// InSync is the set that is kept here, else the one that the leader has told of.
func (s *Shards) InSync(id metadata.ShardID) []metadata.BrokerID {
	now := s.View.Cluster()
	if own, ok := s.Replicas.Get(id); ok && own.Leadership().Ready {
		if known := own.InSyncBrokers(now.Shard(id)); known != nil {
			return known
		}
	}
	hint, _ := now.Leader(id)
	if leader, _, _ := s.Leader(id); leader != hint.Broker && hint.InSync != nil {
		return append(slices.Clip(hint.InSync), leader) // who has yet to tell is in its own set
	}
	return hint.InSync
}

// TransferLeader works for shards led here; others go home by themselves,
// within the balancer's time.
func (s *Shards) TransferLeader(id metadata.ShardID, to metadata.BrokerID) {
	if r, ok := s.Replicas.Get(id); ok {
		r.HandTo(s.View.Cluster().Shard(id), to)
	}
}

// SeemsAlive stands in for a broker's lease while the metadata store is away, by what the
// replicas here know. Clients keep to a coordinator that hangs for as long as it is listed,
// and do not find a leader that is not.
func (s *Shards) SeemsAlive(now *metadata.Cluster, b *metadata.Broker) bool {
	leads, missed := false, false
	for _, row := range now.Shards {
		if leader, _, ok := s.Leader(row.ID); ok && leader == b.ID {
			leads = true
		}
		own, ok := s.Replicas.Get(row.ID)
		if !ok || !row.Has(b.Replica) {
			continue
		}
		id, inSync := shard.ReplicaID(b.Replica), own.InSyncBrokers(row)
		if own.Leadership().Leader == id {
			return true
		}
		leaves := row.Replacing != nil && row.Replacing.Old.ID == b.Replica // Raft may have dropped it already.
		missed = missed || !leaves && inSync != nil && !slices.Contains(inSync, b.ID)
	}
	return b.Alive && (leads || !missed)
}
