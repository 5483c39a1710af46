package survivor

import (
	"context"
	"fmt"
	"slices"

	"thermocline/ingest/journal"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/wal/shard"
)

// alignMoves leaves each partition and slot in one shard, where a shard without a proof has lost
// its part of a move. Until both have stored their parts the rows name the source.
func (p *Plan) alignMoves(ctx context.Context) error {
	if p.Proven() {
		return nil
	}
	states, err := p.states(ctx)
	if err != nil {
		return err
	}
	for _, s := range p.Shards {
		if s.FromStore {
			p.disown(s, states)
		}
	}
	for _, s := range p.Shards {
		for _, target := range p.o.View.Cluster().Shards {
			if s.stored != nil && target.ID != s.Row.ID {
				p.concede(s, target.ID, states[target.ID])
			}
		}
	}
	return nil
}

// states are those of all shards: as they will be rebuilt here, or else as the bucket has them.
func (p *Plan) states(ctx context.Context) (states map[metadata.ShardID]*partition.Set, err error) {
	c, states := p.o.View.Cluster(), map[metadata.ShardID]*partition.Set{}
	for _, s := range p.Shards {
		states[s.Row.ID] = s.State
	}
	for _, row := range c.Shards {
		if states[row.ID] != nil {
			continue
		}
		part := restore.Part{Cluster: c.Info.ID, Shard: uint32(row.ID), Led: shard.FirstTerm(row.Incarnation)}
		if states[row.ID], err = part.Snapshot(ctx, restore.Options{Store: p.o.Store, Say: p.o.Say}); err != nil {
			return nil, fmt.Errorf("shard %d, to which partitions may have moved: %w", row.ID, err)
		}
	}
	return states, nil
}

// disown has a target that has lost its Adopt leave partitions to their source, which has them
// whole: that keeps them, or offers them again.
func (p *Plan) disown(s *Shard, states map[metadata.ShardID]*partition.Set) {
	for _, b := range s.Partitions() {
		t := p.o.View.TopicByID(b.Key.Topic)
		if t == nil {
			continue
		}
		from := t.ShardOf(b.Key.Partition)
		if from != s.Row.ID && states[from] != nil && holds(states[from], b.Key) && partition.Disown(s.State, b.Key) {
			p.o.Say("%s/%d had just moved to shard %d, which has lost that: its records from offset %d on are given up", t.Name, b.Key.Partition, s.Row.ID, b.LogStart)
		}
	}
}

func serves(state *partition.Set, k partition.Key) bool {
	_, ok := state.View(k)
	return ok
}

// holds tells whether a shard has a whole copy of a partition, given away or not.
func holds(state *partition.Set, k partition.Key) bool {
	return serves(state, k) || slices.ContainsFunc(partition.MovesOf(state).Given(), func(r metadata.Relocated) bool {
		return r.Topic == k.Topic && r.Partition == k.Partition
	})
}

// concede has a source that has lost its Decide give what the target serves. It goes on from the
// store then, whose segments the target has borrowed.
func (p *Plan) concede(s *Shard, to metadata.ShardID, target *partition.Set) {
	var keys []partition.Key
	var slots []uint32
	for _, k := range target.Keys() {
		twice := serves(target, k) && serves(s.State, k) && serves(s.stored.State, k)
		if t := p.o.View.TopicByID(k.Topic); twice && t != nil && t.ShardOf(k.Partition) == s.Row.ID {
			if keys = append(keys, k); t.HasSlots() {
				slots = append(slots, uint32(k.Partition), journal.FirstTransactions+uint32(k.Partition))
			}
		}
	}
	if len(keys) == 0 {
		return
	}
	if err := partition.Concede(s.stored.State, target, keys, slots); err != nil {
		p.o.Say("shard %d keeps %d partitions of which shard %d has a copy: %v", s.Row.ID, len(keys), to, err)
		return
	}
	p.o.Say("shard %d: %d partitions had just moved to shard %d, and stay there", s.Row.ID, len(keys), to)
	s.takeStored()
}
