package metadata

import (
	"cmp"
	"maps"
	"slices"
)

// topicRows are a view's topics, living and deleted. The view's lock guards them.
//
// Invariant: the three maps have the same topics, and load and total count their partitions.
// Only replace changes them.
type topicRows struct {
	byName map[string]*Topic
	byKey  map[string]*Topic // by the row's key
	byID   map[TopicID]*Topic
	sorted []*Topic // by name; nil when it must be built again
	load   map[ShardID]int
	total  int

	deleted map[string]*Topic // by the row's key
	gone    goneTopics
}

func newTopicRows() topicRows {
	return topicRows{
		byName: map[string]*Topic{}, byKey: map[string]*Topic{}, byID: map[TopicID]*Topic{},
		load: map[ShardID]int{}, deleted: map[string]*Topic{},
	}
}

// inOrder lists the topics by name, and keeps the list.
func (r *topicRows) inOrder() []*Topic {
	if r.sorted == nil {
		r.sorted = slices.AppendSeq(make([]*Topic, 0, len(r.byName)), maps.Values(r.byName))
		slices.SortFunc(r.sorted, func(a, b *Topic) int { return cmp.Compare(a.Name, b.Name) })
	}
	return r.sorted
}

func (r *topicRows) apply(b *batch, c *Change) error {
	var t *Topic
	if !c.Deleted {
		var err error
		if t, err = decodeTopic(c.Row); err != nil {
			return err
		}
		if old := r.byKey[c.Row.Key]; old != nil && old.ahead != nil {
			t = t.after(old.ahead.moves)
		}
	}
	r.replace(b, c.Row.Key, t)
	return nil
}

// replace puts a topic, or none, in the place of what a row's key stood for.
func (r *topicRows) replace(b *batch, key string, t *Topic) {
	old := r.byKey[key]
	r.sorted = nil
	if old != nil {
		delete(r.byKey, key)
		delete(r.byName, old.Name)
		delete(r.byID, old.ID)
		r.count(old, -1)
		b.topics = append(b.topics, old.ID)
	}
	if t != nil {
		r.byKey[key] = t
		b.cluster = b.cluster || t.HasSlots() // it places the coordinators
		r.byName[t.Name] = t
		r.byID[t.ID] = t
		r.count(t, 1)
		if old == nil || old.ID != t.ID {
			b.topics = append(b.topics, t.ID)
		}
	}
}

// count adds a topic's partitions to the loads, or takes them away.
func (r *topicRows) count(t *Topic, sign int) {
	for _, s := range t.Shards {
		r.load[s] += sign
		if r.load[s] == 0 {
			delete(r.load, s)
		}
	}
	r.total += sign * len(t.Shards)
}

func (r *topicRows) applyDeleted(b *batch, c *Change) error {
	b.deleted = true
	if c.Deleted {
		delete(r.deleted, c.Row.Key)
		return nil
	}
	t, err := decodeTopic(c.Row)
	if err == nil {
		r.deleted[c.Row.Key] = t
		r.gone.add(t.ID)
	}
	return err
}

// goneMax bounds the deleted topics that a view remembers: some 4 MiB.
const goneMax = 1 << 16

// goneTopics remembers the topics whose deletion a view has seen, the newest
// goneMax of them: the row that says so goes once all shards have let go of the
// topic, which may be before anybody has looked.
type goneTopics struct {
	ids  map[TopicID]struct{}
	ring []TopicID
	next int
}

func (g *goneTopics) add(id TopicID) {
	if _, known := g.ids[id]; known {
		return
	}
	if g.ids == nil {
		g.ids = map[TopicID]struct{}{}
	}
	g.ids[id] = struct{}{}
	if len(g.ring) < goneMax {
		g.ring = append(g.ring, id)
		return
	}
	delete(g.ids, g.ring[g.next])
	g.ring[g.next] = id
	g.next = (g.next + 1) % goneMax
}

// WasDeleted tells whether this view has seen a topic's deletion. False says
// nothing: the view may have been opened later.
func (v *View) WasDeleted(id TopicID) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	_, ok := v.topics.gone.ids[id]
	return ok
}
