package metadata

import (
	"maps"
	"slices"
)

// Relocated is a partition that one shard has given to another.
type Relocated struct {
	Topic     TopicID
	Partition int32
	From, To  ShardID
	// FromBase and ToBase are its epoch bases there. The first tells this stay from a later one.
	FromBase, ToBase int32
}

// ahead is what a view's Topic has that its row lacks.
type ahead struct {
	row   *Topic
	moves []Relocated
}

// Stored is the topic as the store has it, without what View.Anticipate has added.
func (t *Topic) Stored() *Topic {
	if t.ahead != nil {
		return t.ahead.row
	}
	return t
}

// Anticipate shows partitions in their new shards before their rows say so, which may take as long
// as the store is away. They stay Wanted there until then. What does not continue a row, because
// either is out of date, changes nothing.
func (v *View) Anticipate(moves []Relocated) {
	byTopic := map[TopicID][]Relocated{}
	for _, m := range moves {
		byTopic[m.Topic] = append(byTopic[m.Topic], m)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	b := batch{revision: v.revision}
	for id, moves := range byTopic {
		if old := v.topics.byID[id]; old != nil {
			if t := old.after(moves); t != old {
				v.topics.replace(&b, topicKey(t.Name), t)
			}
		}
	}
	if len(b.topics) > 0 {
		v.finish(&b)
	}
}

// applyShard takes a shard's row in. One that was rebuilt may have lost a decision that it had told
// of, so what it told is forgotten: its new leader repeats what still holds.
func (v *View) applyShard(b *batch, c *Change) error {
	number, _ := keyNumber(c.Row.Key, prefixShards, 32)
	id := ShardID(number)
	was := v.rows.shards[id]
	err := v.applySmall(b, prefixShards, c)
	if now := v.rows.shards[id]; was == nil || now == nil || now.Incarnation == was.Incarnation {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(v.topics.byKey)) {
		if t := v.topics.byKey[key]; t.ahead != nil {
			others := slices.DeleteFunc(slices.Clone(t.ahead.moves), func(m Relocated) bool { return m.From == id })
			v.topics.replace(b, key, t.Stored().after(others))
		}
	}
	return err
}

// after is the topic with those of the moves that continue it; t itself if none does.
func (t *Topic) after(moves []Relocated) *Topic {
	moves = slices.DeleteFunc(slices.Clone(moves), func(m Relocated) bool {
		return m.Topic != t.ID || m.From == 0 || m.From != t.ShardOf(m.Partition) || m.FromBase != t.EpochBase(m.Partition)
	})
	if len(moves) == 0 {
		return t
	}
	next := t.Clone()
	for _, m := range moves {
		next.Shards[m.Partition], next.Bases[m.Partition] = m.To, m.ToBase
	}
	if t.ahead != nil {
		moves = append(moves, t.ahead.moves...)
	}
	next.ahead = &ahead{t.Stored(), moves}
	return next
}
