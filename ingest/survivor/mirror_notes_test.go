package survivor

import (
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group"
	"thermocline/metadata"
)

func TestARecoveryWithALossKeepsOnlyTheMirrorsNotesThatMatchTheirGroups(t *testing.T) {
	const note = metadata.MirrorNotesPrefix
	committed := map[string]int64{"same": 1, note + "same": 1, "back": 1, note + "back": 0}

	for _, proven := range []bool{false, true} {
		groups := group.New(group.OptionsOf(nil), twoPartitions{})
		groups.Loaded(1)
		for name, offset := range committed {
			partitions := []kmsg.OffsetCommitRequestTopicPartition{{Partition: newTopic.Partition, Offset: offset}}
			topics := []kmsg.OffsetCommitRequestTopic{{Topic: "new", Partitions: partitions}}
			groups.Handle(1, group.Call{Request: &kmsg.OffsetCommitRequest{Group: name, Generation: -1, Topics: topics}})
		}

		r := newRuin(t)
		r.with(func(o Options) {
			r.append(o, stateOf(t, 1, made), oneRecord())
			r.append(o, stateOf(t, 1, made, oneRecord()), written(0, groups.Writes()))
		})

		expected := maps.Clone(committed)
		if proven {
			r.record(lastTerm, true, 1, 2, 3)
		} else {
			delete(expected, note+"back")
		}
		r.must(r.recover(true, func(*Plan) {}))

		found := map[string]int64{}
		for key, value := range r.replayed().Slot(0).All() {
			if at, ok := group.ReadPosition(key, value); ok {
				found[at.Group] = at.Offset
			}
		}
		if !maps.Equal(found, expected) {
			t.Errorf("proven %v: expected %v, found %v", proven, expected, found)
		}
	}
}
