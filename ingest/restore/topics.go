package restore

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// deletionSearchDepth bounds the older checkpoints that are asked whether a topic is newer than the chosen one.
const deletionSearchDepth = 32

// arrange brings the checkpoint's topics together with what the shards have.
//
// The rows are at least as new as the snapshots. So a topic that the rows lack was deleted if a
// snapshot or an older checkpoint has it; any other was made since.
func (p *moment) arrange(ctx context.Context, o *Options) error {
	topics, err := metadata.CutTopics(cutRows(p.Cut))
	if err != nil {
		return err
	}

	byID := map[metadata.TopicID]*metadata.Topic{}
	placed := map[metadata.TopicID]int{} // how many partitions have their shard from the rows
	for _, t := range topics {
		byID[t.ID] = t
		placed[t.ID] = len(t.Shards)
	}

	if err := p.noteDeletions(ctx, o, byID); err != nil {
		return err
	}

	changed := map[metadata.TopicID]*metadata.Topic{}
	gone := map[metadata.TopicID]*metadata.Topic{}
	for _, s := range p.Shards {
		for _, b := range s.State.Partitions(0, s.State.Status().Partitions, nil) {
			t := byID[b.Key.Topic]
			switch {
			case t != nil && int(b.Key.Partition) < placed[t.ID]:
				continue
			case t == nil && p.had[b.Key.Topic]:
				if gone[b.Key.Topic] == nil {
					gone[b.Key.Topic] = &metadata.Topic{Name: b.Topic, ID: b.Key.Topic, ReplicationFactor: -1}
				}
				gone[b.Key.Topic].Shards = append(gone[b.Key.Topic].Shards, metadata.ShardID(s.ID))
				continue
			case t == nil:
				t = &metadata.Topic{Name: b.Topic, ID: b.Key.Topic, Config: knownOrKeepingAll(b.Config), Created: time.UnixMilli(p.Cut.UnixMilli), ReplicationFactor: -1}
				byID[t.ID] = t
				topics = append(topics, t)
			}

			for n := len(t.Shards); n <= int(b.Key.Partition); n++ { // one without records may be anywhere
				t.Shards = append(t.Shards, metadata.ShardID(p.Shards[n%len(p.Shards)].ID))
			}
			t.Shards[b.Key.Partition] = metadata.ShardID(s.ID)
			changed[t.ID] = t
		}
	}

	p.deleted = byName(gone)
	for _, t := range p.deleted {
		o.Say("topic %s (id %s) was deleted before the checkpoint, and does not return", t.Name, t.ID)
	}
	for _, t := range p.keepLastOfEachName(o, topics, placed) {
		delete(changed, t.ID)
		p.deleted = append(p.deleted, t)
	}

	p.found = byName(changed)
	for _, t := range p.found {
		if _, ok := placed[t.ID]; !ok {
			o.Say("topic %s is not in the checkpoint, and returns as one that was made since: check its settings, or delete it again. "+
				"If they are lost, it keeps all records until you set or delete its retention.ms, retention.bytes and cleanup.policy", t.Name)
		}
	}
	return nil
}

// knownOrKeepingAll returns the config of a topic that no checkpoint has. Segments tell no settings, and the cluster's defaults
// would delete the records of a topic that was made to keep them.
func knownOrKeepingAll(config map[string]string) map[string]string {
	if len(config) > 0 {
		return config
	}
	return keepingAll()
}

func keepingAll() map[string]string {
	return map[string]string{"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
}

// foundAsCopied is found without the settings of keepingAll, which the old site has never had.
func (p *Plan) foundAsCopied() (topics []*metadata.Topic) {
	for _, t := range p.found {
		copied := *t
		if maps.Equal(t.Config, keepingAll()) {
			copied.Config = nil
		}
		topics = append(topics, &copied)
	}
	return topics
}

// noteDeletions adds to had the topics that only segments have, and that were made and deleted
// between a shard's snapshot and the checkpoint.
func (p *moment) noteDeletions(ctx context.Context, o *Options, rows map[metadata.TopicID]*metadata.Topic) error {
	unknown := func(s *Shard) bool {
		return slices.ContainsFunc(s.State.Topics(), func(t partition.Topic) bool { return rows[t.ID] == nil && !p.had[t.ID] })
	}

	for ago := 0; ago <= min(len(p.older), deletionSearchDepth) && slices.ContainsFunc(p.Shards, unknown); ago++ {
		cut, err := p.cutAgo(ctx, o, ago)
		if damaged(err) {
			continue
		}
		if err != nil {
			return err
		}

		known, err := metadata.CutTopicIDs(cutRows(cut))
		if err != nil {
			return err
		}
		for _, id := range known {
			p.had[id] = true
		}
	}
	return nil
}

// keepLastOfEachName sets Topics, and returns those whose names were used again. The checkpoint's own
// come first in topics, and are in placed.
func (p *moment) keepLastOfEachName(o *Options, topics []*metadata.Topic, placed map[metadata.TopicID]int) (replaced []*metadata.Topic) {
	last := map[string]*metadata.Topic{}
	for _, t := range topics {
		other := last[t.Name]
		if other == nil {
			last[t.Name] = t
			continue
		}

		later, proven := p.cameAfter(t.ID, other.ID)
		if _, own := placed[other.ID]; own && p.fixed != 0 { // that checkpoint's topic is what is wanted
			later = false
			proven = true
		}
		if !proven { // records' timestamps are their producers', and only a hint
			since := p.stamped(other.ID)
			if _, ok := placed[other.ID]; ok {
				since = max(since, other.Created.UnixMilli())
			}
			later = p.stamped(t.ID) >= since
		}

		if later {
			last[t.Name] = t
			t = other
		}
		replaced = append(replaced, t)
		o.Say("topic %s was deleted and made again: the one with id %s does not return", t.Name, t.ID)
		if !proven && p.hasRecords(t.ID) {
			reason := fmt.Sprintf("the bucket does not tell which of two topics of this name is the later one: the records of that with id %s are left out", t.ID)
			p.Gaps = append(p.Gaps, Gap{Topic: t.Name, Partition: anyPartition, Reason: reason})
		}
	}

	p.Topics = slices.SortedFunc(maps.Values(last), func(a, b *metadata.Topic) int { return cmp.Compare(a.Name, b.Name) })
	return replaced
}

// cameAfter tells whether topic a was made after b. A shard that has both proves it, as it numbers
// partitions in the order in which they come.
func (p *moment) cameAfter(a, b metadata.TopicID) (later, proven bool) {
	for _, s := range p.Shards {
		held := partition.StoredOf(s.State).Held()
		i := slices.IndexFunc(held, func(h partition.Held) bool { return h.Key.Topic == a })
		j := slices.IndexFunc(held, func(h partition.Held) bool { return h.Key.Topic == b })
		if i >= 0 && j >= 0 {
			return i > j, true
		}
	}
	return false, false
}

// stamped is the largest timestamp that the later segments have of a topic.
func (p *moment) stamped(id metadata.TopicID) (unixMilli int64) {
	for _, s := range p.Shards {
		unixMilli = max(unixMilli, s.stamps[id])
	}
	return unixMilli
}

func (p *moment) hasRecords(id metadata.TopicID) bool {
	return slices.ContainsFunc(p.Shards, func(s *Shard) bool {
		return slices.ContainsFunc(partition.StoredOf(s.State).Held(), func(h partition.Held) bool { return h.Key.Topic == id && h.LogEnd > h.LogStart })
	})
}

func byName(m map[metadata.TopicID]*metadata.Topic) []*metadata.Topic {
	return slices.SortedFunc(maps.Values(m), func(a, b *metadata.Topic) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), slices.Compare(a.ID[:], b.ID[:]))
	})
}
