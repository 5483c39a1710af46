package observe

import (
	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/format"
)

// TieringStatus is what /tiering shows: of each shard that this broker leads,
// all that a listing of orphans needs (tiering.OrphanOptions).
type TieringStatus struct {
	Cluster string          `json:"cluster"`
	Shards  []ShardManifest `json:"shards"`
}

// ShardManifest is one led shard's view of the store.
type ShardManifest struct {
	Shard uint32 `json:"shard"`
	// Term is the highest of which an entry has applied.
	Term     uint64           `json:"term"`
	Manifest *format.Manifest `json:"manifest"`
	// GivenUp are names that this broker has given up in this term.
	GivenUp []format.Name `json:"given_up,omitempty"`
	// Garbage are objects that nothing refers to any more, and that wait to be deleted.
	Garbage []format.Name `json:"garbage,omitempty"`
	Stats   tiering.Stats `json:"stats"`
	// Snapshot is the shard's newest snapshot in the bucket.
	Snapshot *metadata.SnapshotPointer `json:"snapshot,omitempty"`
}

// Tiering describes the store as the shards led here see it.
func (b *Broker) Tiering() TieringStatus {
	s := TieringStatus{Cluster: b.View.Cluster().Info.ID}
	for _, o := range b.Replicas.All() {
		if !o.Leadership().Ready {
			continue
		}
		now := b.Store.Upkeep.Stored(o)
		m := ShardManifest{Shard: uint32(o.ID), Term: now.Term, Manifest: now.Manifest, GivenUp: now.GivenUp, Garbage: now.Garbage}
		if sealer, ok := b.Store.Sealing.Sealer(o.ID); ok {
			m.Stats = sealer.Stats()
		}
		if p, ok := b.View.SnapshotPointer(o.ID); ok {
			m.Snapshot = &p
		}
		s.Shards = append(s.Shards, m)
	}
	return s
}

// Options are those of a listing of orphans among the shards led here.
func (s *TieringStatus) Options() tiering.OrphanOptions {
	o := tiering.OrphanOptions{Cluster: s.Cluster, Terms: map[uint32]uint64{}}
	for _, m := range s.Shards {
		o.Manifests = append(o.Manifests, m.Manifest)
		o.Terms[m.Shard] = m.Term
		o.GivenUp = append(o.GivenUp, m.GivenUp...)
	}
	return o
}
