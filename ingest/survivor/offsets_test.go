package survivor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/archive"
	"thermocline/ingest/group"
	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// commit is the write by which group g commits an offset of the test's partition.
func commit(offset int64) *partition.CoordinatorWrite {
	groups := group.New(group.OptionsOf(nil), twoPartitions{})
	groups.Loaded(1)
	groups.Handle(1, group.Call{Request: &kmsg.OffsetCommitRequest{Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: "new", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: newTopic.Partition, Offset: offset}}},
	}}})
	return written(0, groups.Writes())
}

type twoPartitions struct{ anyTopic }

func (twoPartitions) Topic(name string) (group.Topic, bool) {
	return group.Topic{Name: name, ID: newTopic.Topic, Partitions: 2}, true
}

// The partition is left with one record. The group's offset is in the survivor's log, or in the store.
func TestOffsetsBeyondTheEndAfterALoss(t *testing.T) {
	for _, fromStore := range []bool{false, true} {
		for committed, want := range map[int64]int64{0: 0, 1: 1, 500: 1} {
			r := newRuin(t)
			r.record(lastTerm, true, 2, 3)
			if fromStore { // which has lost that record too
				r.archive(lastTerm, stateOf(t, 1, made, oneRecord(), commit(committed)))
				want = 0
			} else {
				r.with(func(o Options) {
					r.append(o, stateOf(t, 1, made), oneRecord())
					r.append(o, stateOf(t, 1, made, oneRecord()), commit(committed))
				})
			}
			r.must(r.recover(true, func(*Plan) {}))
			got := int64(-1)
			for key, value := range r.replayed().Slot(0).All() {
				if p, ok := group.ReadPosition(key, value); ok {
					got = p.Offset
				}
			}
			if got != want {
				t.Errorf("from the store %v: committed %d, goes on at %d, expected %d", fromStore, committed, got, want)
			}
		}
	}
}

func TestOffsetsInAShardThatLivesAreNamed(t *testing.T) {
	r := newRuin(t)
	_, err := metadata.CreateShards(t.Context(), r.meta, unfenced, []metadata.Shard{{ID: 2, Home: 4, Replicas: on(4)}})
	r.must(err)
	r.record(lastTerm, true, 2, 3)
	r.archive(lastTerm, stateOf(t, 2, commit(500)))
	var said strings.Builder
	r.must(r.recover(true, func(p *Plan) {
		p.o.Say = func(format string, args ...any) { fmt.Fprintf(&said, format, args...) }
	}))
	if !strings.Contains(said.String(), "group g has committed offset 500 of new/1, which now ends at 0") {
		t.Errorf("the operator is told %q", said.String())
	}
}

// From then on a restore or a replay reads the new incarnation's segments by its own snapshot.
func TestRecoveryWithALossStoresASnapshot(t *testing.T) {
	for _, fromStore := range []bool{false, true} {
		r := newRuin(t)
		if r.record(lastTerm, true, 2, 3); fromStore {
			r.archive(lastTerm, stateOf(t, 1, made, oneRecord(), commit(0)))
		}
		r.must(r.recover(true, func(*Plan) {}))
		r.with(func(o Options) {
			state, err := (&archive.Newest{Store: o.Store, View: o.View}).State(t.Context(), 1)
			r.must(err)
			if at, own := state.Status(), o.Recovered[1].Snapshot; at.Index != own.Index || at.Term != own.Term {
				t.Errorf("from the store %v: the bucket has %+v, the broker %+v", fromStore, at, own)
			}
		})
	}
}

// A consumer that still runs is ahead of its group's offsets after a loss, and only then.
func TestConsumersJoinAgainAfterALoss(t *testing.T) {
	for _, proven := range []bool{false, true} {
		groups := group.New(group.OptionsOf(nil), twoPartitions{})
		groups.Loaded(1)
		groups.Handle(1, group.Call{Reply: func(kmsg.Response) {}, Request: &kmsg.ConsumerGroupHeartbeatRequest{
			Version: 1, Group: "g", MemberID: "the member", RebalanceTimeoutMillis: 60_000,
			SubscribedTopicNames: []string{}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		}})

		r := newRuin(t)
		r.with(func(o Options) { r.append(o, stateOf(t, 1, made), written(0, groups.Writes())) })
		if proven {
			r.record(lastTerm, true, 1, 2, 3)
		}
		r.must(r.recover(true, func(*Plan) {}))

		stays := false
		for key := range r.replayed().Slot(0).All() {
			stays = stays || strings.HasSuffix(key, "the member")
		}
		if stays != proven {
			t.Errorf("proven %v: the member stays: %v", proven, stays)
		}
	}
}
