package coordinator

import (
	"slices"
	"strings"
	"sync"

	"thermocline/ingest/group"
	"thermocline/metadata"
)

// shardRacks lists the racks of each shard's replicas, in order; nil when no
// broker names one.
func shardRacks(c *metadata.Cluster) map[metadata.ShardID][]string {
	var out map[metadata.ShardID][]string
	for _, s := range c.Shards {
		var racks []string
		for _, r := range s.Replicas {
			if b := c.Broker(r.Broker); b != nil && b.Rack != "" {
				racks = append(racks, b.Rack)
			}
		}
		if len(racks) == 0 {
			continue
		}
		slices.Sort(racks)
		if out == nil {
			out = map[metadata.ShardID][]string{}
		}
		out[s.ID] = slices.Compact(racks)
	}
	return out
}

// topicsView is the cluster's topics at one moment, as groups see them.
type topicsView struct {
	byName  []*metadata.Topic // in order of names
	byID    func() map[metadata.TopicID]*metadata.Topic
	racks   map[metadata.ShardID][]string
	deleted func(metadata.TopicID) bool
	health  func() metadata.Health
	// partitionRacks keeps Topic.Racks by the topic's id, since offsets look their topic up once for each partition.
	partitionRacks sync.Map
}

func newTopicsView(v *metadata.View) *topicsView {
	t := &topicsView{byName: v.Topics(), racks: shardRacks(v.Cluster()), deleted: v.WasDeleted, health: v.Health}
	t.byID = sync.OnceValue(func() map[metadata.TopicID]*metadata.Topic {
		m := make(map[metadata.TopicID]*metadata.Topic, len(t.byName))
		for _, row := range t.byName {
			m[row.ID] = row
		}
		return m
	})
	return t
}

// Topic implements group.Topics.
func (t *topicsView) Topic(name string) (group.Topic, bool) {
	i, ok := slices.BinarySearchFunc(t.byName, name, func(row *metadata.Topic, name string) int { return strings.Compare(row.Name, name) })
	if !ok {
		return group.Topic{}, false
	}
	return t.topic(t.byName[i]), true
}

// TopicByID implements group.Topics.
func (t *topicsView) TopicByID(id [16]byte) (group.Topic, bool) {
	row := t.byID()[id]
	if row == nil {
		return group.Topic{}, false
	}
	return t.topic(row), true
}

// Names implements group.Topics.
func (t *topicsView) Names() []string {
	names := make([]string, len(t.byName))
	for i, row := range t.byName {
		names[i] = row.Name
	}
	return names
}

// Deleted implements group.Topics: a topic counts as deleted only if a row has
// said so. That it may be known sooner than the topic is missing does no harm.
func (t *topicsView) Deleted(id [16]byte) bool { return t.deleted(id) }

// Current implements group.Topics.
func (t *topicsView) Current() bool { return t.health().Healthy }

func (t *topicsView) topic(row *metadata.Topic) group.Topic {
	out := group.Topic{Name: row.Name, ID: row.ID, Partitions: int32(len(row.Shards)), Created: row.Created.UnixMilli()}
	if t.racks != nil {
		out.Racks = t.racksOf(row)
	}
	return out
}

func (t *topicsView) racksOf(row *metadata.Topic) [][]string {
	if kept, found := t.partitionRacks.Load(row.ID); found {
		return kept.([][]string)
	}

	racks := make([][]string, len(row.Shards))
	for i, s := range row.Shards {
		racks[i] = t.racks[s]
	}
	t.partitionRacks.Store(row.ID, racks)
	return racks
}
