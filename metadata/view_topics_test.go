package metadata

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"testing"
)

// A deletion is remembered after its row has gone, and only so many are.
func TestDeletionsAreRemembered(t *testing.T) {
	v := &View{rows: newSmallRows(), topics: newTopicRows(), refused: map[string]error{}, advanced: make(chan struct{})}
	topic := sampleTopic()
	row := Row{Key: deletedKey(topic.ID), Value: encodeTopic(topic), Modified: 5}
	v.applyChanges(Changes{Revision: 5, Changes: []Change{{Row: row}}})
	v.applyChanges(Changes{Revision: 6, Changes: []Change{{Row: Row{Key: row.Key, Modified: 6}, Deleted: true}}})
	if len(v.Deleted()) != 0 || !v.WasDeleted(topic.ID) {
		t.Fatalf("expected the deletion to be remembered without its row, found %v, rows %v", v.WasDeleted(topic.ID), v.Deleted())
	}
	number := func(i int) (id TopicID) {
		binary.BigEndian.PutUint64(id[:], uint64(i))
		return id
	}
	for i := range goneMax + 9 {
		v.topics.gone.add(number(i))
		v.topics.gone.add(number(i))
	}
	if v.WasDeleted(topic.ID) || v.WasDeleted(number(8)) || !v.WasDeleted(number(9)) || !v.WasDeleted(number(goneMax+8)) || len(v.topics.gone.ids) != goneMax {
		t.Fatalf("expected the newest %d deletions, found %d", goneMax, len(v.topics.gone.ids))
	}

	rows := v.WithDeletions([]Row{{Key: keyCluster}, {Key: keyStore}})
	ids, err := CutTopicIDs(rows)
	if err != nil || rows[1].Key != keyDeletions || len(ids) != deletionsMax {
		t.Fatalf("expected %d ids in the second row, found %d: %v", deletionsMax, len(ids), err)
	}
	if newest := goneMax + 8; ids[0] != number(newest) || ids[deletionsMax-1] != number(newest-deletionsMax+1) {
		t.Fatalf("expected the latest deletions in a checkpoint, found %v to %v", ids[0], ids[deletionsMax-1])
	}

	rows[1].Value = rows[1].Value[1:]
	if _, err := CutTopicIDs(rows); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("expected a truncated row to be refused, found %v", err)
	}
}

// A topic that is made anew under its name leaves nothing of the one before.
func TestTopicRowsAgree(t *testing.T) {
	r, key := newTopicRows(), topicKey("t")
	first, second := &Topic{Name: "t", ID: TopicID{1}, Shards: []ShardID{1, 1, 2}}, &Topic{Name: "t", ID: TopicID{2}, Shards: []ShardID{2}}
	r.replace(&batch{}, key, first)
	before := r.inOrder()
	var b batch
	r.replace(&b, key, second)
	if r.byName["t"] != second || len(r.byID) != 1 || r.total != 1 || !maps.Equal(r.load, map[ShardID]int{2: 1}) {
		t.Errorf("expected the second topic alone, found %+v", r)
	}
	if before[0] != first || r.inOrder()[0] != second {
		t.Error("expected a new list, and the one that was handed out unchanged")
	}
	if !slices.Equal(b.topics, []TopicID{first.ID, second.ID}) {
		t.Errorf("expected news of both ids, found %v", b.topics)
	}
	if r.replace(&b, key, nil); len(r.byName)+len(r.byKey)+len(r.byID)+len(r.load)+r.total != 0 {
		t.Errorf("expected nothing, found %+v", r)
	}
}

// A checkpoint of release 0.3.0 has no list of deletions.
func TestACheckpointKnowsATopicByTheRowOfItsDeletion(t *testing.T) {
	topic := sampleTopic()

	ids, err := CutTopicIDs([]Row{{Key: deletedKey(topic.ID), Value: encodeTopic(topic)}})
	if err != nil || !slices.Equal(ids, []TopicID{topic.ID}) {
		t.Fatalf("expected the id %v, found %v: %v", topic.ID, ids, err)
	}
}
