package coordinator

import (
	"testing"

	"thermocline/metadata"
)

// OffsetFetch looks a topic up for each of its partitions, so a look-up must not cost as much as all of them.
func TestATopicsRacksAreListedOnce(t *testing.T) {
	view := &topicsView{
		byName: []*metadata.Topic{
			{Name: "a", ID: metadata.TopicID{1}, Shards: []metadata.ShardID{1, 2}},
			{Name: "b", ID: metadata.TopicID{2}, Shards: []metadata.ShardID{2}},
		},
		racks: map[metadata.ShardID][]string{1: {"east"}, 2: {"west"}},
	}

	first, _ := view.Topic("a")
	again, _ := view.Topic("a")
	if &first.Racks[0] != &again.Racks[0] {
		t.Error("the second look-up has listed the racks again")
	}

	other, _ := view.Topic("b")
	if first.Racks[0][0] != "east" || other.Racks[0][0] != "west" {
		t.Errorf("found the racks %v and %v", first.Racks, other.Racks)
	}
}
