package restore

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// commitIn writes groups' offsets of the first partition of inputs into a shard's slot.
func (f *former) commitIn(id uint32, offsets map[string]int64) {
	m := &members{now: time.Now().UnixMilli()}
	m.load(f.t, func(func(string, []byte) bool) {})

	for name, offset := range offsets {
		partitions := []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}
		m.call(&kmsg.OffsetCommitRequest{Group: name, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: inputs, Partitions: partitions}}}, 8)
	}
	f.do(id, &partition.CoordinatorWrite{Slot: id - 1, Records: m.written})
}

// A group and its note lie in two shards, whose snapshots are of different times.
func TestARestoreKeepsOnlyTheMirrorsNotesThatMatchTheirGroups(t *testing.T) {
	const note = metadata.MirrorNotesPrefix

	f := newFormer(t)
	f.write(f.topic(inputs, 1), 0, 800)
	f.upload(1, true, false)
	f.upload(2, true, false)

	f.commitIn(1, map[string]int64{"same": 100, "back": 700, "forth": 100, "other": 5})
	f.commitIn(2, map[string]int64{note + "same": 100, note + "back": 0, note + "forth": 600, note + "new": 100})
	f.cut()

	found := map[string]int64{}
	eachPosition(looked(t, f.store, time.Time{}).states(), func(at group.Position) bool {
		found[at.Group] = at.Offset
		return false
	})

	if expected := map[string]int64{"same": 100, "back": 700, "forth": 100, "other": 5, note + "same": 100}; !maps.Equal(found, expected) {
		t.Errorf("expected %v, found %v", expected, found)
	}
}

func TestARestoreNamesTheTopicsThatReturnAsMirrors(t *testing.T) {
	f := newFormer(t)
	f.topic("own", 1)
	f.topic("copied", 2)
	_, err := metadata.UpdateTopic(t.Context(), f.meta, "copied", func(row *metadata.Topic) error {
		row.Config = map[string]string{settings.MirrorOf: "kafka/id"}
		return nil
	})
	f.must(err)
	f.cut()

	said := make(chan string, 100)
	_, err = Look(t.Context(), Options{Store: f.store, Say: func(format string, args ...any) { said <- fmt.Sprintf(format, args...) }})
	f.must(err)
	close(said)

	for line := range said {
		if strings.Contains(line, `topics return as mirrors (1, such as ["copied"])`) {
			return
		}
	}
	t.Error("expected a warning that names the mirror, found none")
}
