package survivor

import (
	"context"
	"iter"
	"slices"

	"thermocline/ingest/group"
	"thermocline/ingest/journal"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
)

// lowerOffsets has groups go on at the end of a partition where they had committed more than is
// left. New records take the lost ones' offsets, and a client that checks no leader epochs would skip them.
func (p *Plan) lowerOffsets() {
	var states []*partition.Set
	for _, s := range p.Shards {
		states = append(states, s.State)
	}
	for _, o := range restore.CutBack(states, p.ends()) {
		p.o.Say("group %s resumes at offset %d of %s/%d: it had committed %d, which is lost", o.Group, o.To, o.Topic, o.Partition, o.From)
	}

	restore.DropStaleMirrorNotes(states)
}

// dismissConsumers has running consumers go back to their groups' offsets. That includes the shards with a proof,
// whose offsets lowerOffsets may have changed.
func (p *Plan) dismissConsumers() {
	for _, s := range p.Shards {
		s.State.EachSlot(func(slot uint32, records iter.Seq2[string, []byte]) []partition.CoordinatorRecord {
			if slot >= journal.FirstTransactions {
				return nil
			}
			return changes(group.DismissConsumers(records))
		})
	}
}

// completeShareGroups keeps the offsets of a deleted share group from returning unseen.
func (p *Plan) completeShareGroups() {
	states := map[metadata.ShardID]*partition.Set{}
	for _, s := range p.Shards {
		states[s.Row.ID] = s.State
	}

	topics := slices.Clone(p.o.View.Topics())
	for _, t := range p.topics() { // The view may not show yet what mendMetadata has written.
		if p.o.View.TopicByID(t.ID) == nil && p.o.Reformed && !p.deleted(t) {
			topics = append(topics, t)
		}
	}
	restore.CompleteShareGroups(states, topics, p.o.Say)
}

// warnOfOffsets names such groups in the shards that are not rebuilt here, by their newest snapshots.
// Only those shards' leaders can change their offsets.
func (p *Plan) warnOfOffsets(ctx context.Context) {
	c := p.o.View.Cluster()
	ends := p.ends()
	for _, row := range c.Shards {
		if p.rebuilds(row.ID) {
			continue
		}

		part := restore.Part{Cluster: c.Info.ID, Shard: uint32(row.ID)}
		state, err := part.Snapshot(ctx, restore.Options{Store: p.o.Store, Say: func(string, ...any) {}})
		if err != nil {
			p.o.Say("shard %d: its groups may have committed offsets that are lost, and its snapshot cannot be read: %v", row.ID, err)
			continue
		}

		for _, o := range restore.CutBack([]*partition.Set{state}, ends) {
			p.o.Say("group %s has committed offset %d of %s/%d, which now ends at %d, in a shard that is not rebuilt here: "+
				"set it back with `thermocline group reset-offsets`, or it may skip new records", o.Group, o.From, o.Topic, o.Partition, o.To)
		}
	}
}

func (p *Plan) rebuilds(id metadata.ShardID) bool {
	return slices.ContainsFunc(p.Shards, func(s *Shard) bool { return s.Row.ID == id })
}

// ends tells where the partitions of the rebuilt shards end. It does not know of one that may go on
// in another shard.
func (p *Plan) ends() func(topic string, number int32) (int64, bool) {
	ends := map[partition.Key]int64{}
	leaving := map[partition.Key]bool{}
	named := map[string]metadata.TopicID{}
	for _, s := range p.Shards {
		for _, h := range partition.StoredOf(s.State).Held() {
			if !h.Departed {
				ends[h.Key] = max(ends[h.Key], h.LogEnd)
				named[h.Topic] = h.Key.Topic
			}
		}

		moves := partition.MovesOf(s.State)
		if out, _ := moves.Pending(); !p.rebuilds(metadata.ShardID(out.Shard)) {
			for _, k := range moves.Frozen() {
				leaving[k] = true
			}
		}
	}

	return func(topic string, number int32) (int64, bool) {
		t := p.o.View.Topic(topic)
		if t == nil { // the view may not show yet what mendMetadata has written
			k := partition.Key{Topic: named[topic], Partition: number}
			end, here := ends[k]
			return end, here && !leaving[k]
		}

		k := partition.Key{Topic: t.ID, Partition: number}
		end, here := ends[k]
		// One that no shard has is made again, empty, unless it has moved.
		return end, p.rebuilds(t.ShardOf(number)) && !leaving[k] && (here || len(t.Lenders) == 0)
	}
}
