package restore

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group"
	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// The coordinator's snapshot has a share group's deletion, and that of a partition's shard still has its offsets.
func TestAShareGroupThatReturnsInPartCanBeDeleted(t *testing.T) {
	const name = "workers"

	for _, hasRecord := range []bool{false, true} {
		f := newFormer(t)
		f.must(metadata.EnsureOffsetsTopic(t.Context(), f.meta, []metadata.ShardID{1}, time.Now()))
		key := partition.Key{Topic: f.topic("jobs", 1).ID, Partition: 1}
		f.do(2, &partition.ShareWrite{Key: key, Op: partition.ResetShare, Share: partition.Share{Group: name}})
		if hasRecord {
			f.do(1, &partition.CoordinatorWrite{Records: changes([]group.Record{group.EmptyShareGroup(name)})})
		}
		f.cut()

		said := make(chan string, 100)
		say := func(format string, args ...any) { said <- fmt.Sprintf(format, args...) }
		p, err := Look(t.Context(), Options{Store: f.store, Say: say})
		f.must(err)
		close(said)

		warned := false
		for line := range said {
			warned = warned || strings.Contains(line, `share group "workers"`)
		}
		if warned == hasRecord {
			t.Errorf("the coordinator has the group: %v; a warning names it: %v", hasRecord, warned)
		}

		m := &members{now: time.Now().UnixMilli()}
		m.load(t, p.Shards[0].State.Slot(0).All())

		// DeleteGroups asks this before it deletes the offsets.
		resp := m.call(&kmsg.DeleteShareGroupOffsetsRequest{GroupID: name}, 0).(*kmsg.DeleteShareGroupOffsetsResponse)
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			t.Errorf("the coordinator has the group: %v; expected an empty share group, found %v", hasRecord, err)
		}
	}
}

// The share group was deleted, and a consumer group has taken its name. That one must stay as it is.
func TestAShareGroupsOffsetsBehindAConsumerGroupAreNamed(t *testing.T) {
	j := newJobs(t, 0)
	j.must(metadata.EnsureOffsetsTopic(t.Context(), j.meta, []metadata.ShardID{1}, time.Now()))
	j.slotNumber = 0

	key := partition.Key{Topic: j.topic.ID, Partition: 1}
	j.do(2, &partition.ShareWrite{Key: key, Op: partition.ResetShare, Share: partition.Share{Group: "workers"}})
	j.ask(&kmsg.OffsetCommitRequest{Group: "workers", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: inputs, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1}}},
	}}, 0)
	j.cut()

	var warned atomic.Bool
	p, err := Look(t.Context(), Options{Store: j.store, Say: func(format string, args ...any) {
		if strings.Contains(fmt.Sprintf(format, args...), `share group "workers", and a group of another type`) {
			warned.Store(true)
		}
	}})
	j.must(err)
	if !warned.Load() {
		t.Error("no warning names the offsets")
	}

	for key := range p.Shards[0].State.Slot(0).All() {
		if key == group.EmptyShareGroup("workers").Key {
			t.Error("the consumer group has got the record of a share group")
		}
	}
}
