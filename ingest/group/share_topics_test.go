package group

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *rig) resize(topic string, partitions int32) {
	r.topics = r.topics.without()
	r.topics.byName[topic] = Topic{Name: topic, ID: idOf(topic), Partitions: partitions}
	r.c.SetTopics(r.now, r.topics)
	r.gather()
}

// expectFirstAdded checks from which partition on a topic's partitions count as added for the group "s".
// -1 stands for none.
func (r *rig) expectFirstAdded(when, topic string, want int32) {
	r.t.Helper()
	found := int32(-1)
	for p := int32(20); p >= 0; p-- {
		question := &IsAddedPartition{ShareGroupHeartbeatRequest: kmsg.ShareGroupHeartbeatRequest{GroupID: "s"}, Topic: idOf(topic), Partition: p}
		verdict := get[*Verdict](r, r.send(question))
		r.code(when, verdict.ErrorCode, nil)
		if verdict.Yes {
			found = p
		}
	}
	if found != want {
		r.t.Errorf("%s: expected the first added partition of %s to be %d, found %d", when, topic, want, found)
	}
}

func TestAShareGroupRemembersTheSizesOfItsTopics(t *testing.T) {
	r := newRig(t)
	alter := func(topic string, partition int32, offset int64) {
		to := []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: partition, StartOffset: offset}}
		r.send(&kmsg.AlterShareGroupOffsetsRequest{GroupID: "s", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: topic, Partitions: to}}})
	}

	r.share(shareReq("s", "m1", 0, "a"), nil)
	r.share(shareReq("s", "m1", -1), nil)
	r.resize("a", 10)
	r.resize("b", 10)
	r.reload()
	r.share(shareReq("s", "m2", 0, "a", "b"), nil)
	r.expectFirstAdded("grown while the group was empty", "a", 8)
	r.expectFirstAdded("grown before the subscription", "b", 10)
	r.expectFirstAdded("never read", "c", -1)

	r.share(shareReq("s", "m2", -1), nil)
	alter("c", 0, 5)
	alter("a", 8, -1)
	r.send(&kmsg.DeleteShareGroupOffsetsRequest{GroupID: "s", Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: "b"}}})
	r.reload()
	r.expectFirstAdded("given a start offset", "c", 8)
	r.expectFirstAdded("an added partition's offset is taken away", "a", 9)
	r.expectFirstAdded("its offsets are deleted", "b", -1)

	r.deleteOne("s", nil)
	if len(r.store) != 0 {
		t.Errorf("the deleted group has left %q", r.store)
	}
}

func TestTopicsOfShareGroupsWaitForAllBrokers(t *testing.T) {
	r := newRig(t)
	level := ShareTopicsLevel - 1
	r.o.FeatureLevel = func() int { return level }
	r.reload()

	joined := r.share(shareReq("s", "m", 0, "a"), nil)
	if r.store[key("s", kindShareTopics, "")] != nil {
		t.Error("a record was written that an older broker cannot load")
	}

	level++
	r.share(shareReq("s", "m", joined.MemberEpoch), nil)
	r.expectFirstAdded("after the upgrade", "a", 8)
	if stored := string(r.store[key("s", kindShareTopics, "")]); stored != "\x01\x00\x00\x00\x01id of a\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x08" {
		t.Errorf("the record's format has changed: %q", stored)
	}
}

func TestAMemberHasOneLastAttemptAtATime(t *testing.T) {
	r := newRig(t)
	claim := func(member string, partition int32, lockMillis int64, want bool) {
		t.Helper()
		who := kmsg.ShareGroupHeartbeatRequest{GroupID: "s", MemberID: member}
		verdict := get[*Verdict](r, r.send(&LastAttempt{ShareGroupHeartbeatRequest: who, Partition: partition, LockMillis: lockMillis}))
		if verdict.Yes != want {
			t.Errorf("%s claims a record of partition %d: expected %v, found %+v", member, partition, want, verdict)
		}
	}

	unknown := get[*Verdict](r, r.send(&LastAttempt{}))
	r.code("without a group", unknown.ErrorCode, kerr.GroupIDNotFound)

	r.share(shareReq("s", "m1", 0, "a"), nil)
	claim("m1", 0, 1000, true)
	claim("m1", 0, 1000, true)
	claim("m1", 1, 1000, false)
	claim("m2", 1, 1000, true)

	claim("m1", 1, 0, false) // It ends no other claim than its own.
	claim("m1", 2, 1000, false)
	claim("m1", 0, 0, true)
	claim("m1", 2, 1000, true)

	r.share(shareReq("s", "m1", -1), nil)
	claim("m1", 3, 1000, false)
	r.pass(1000)
	claim("m1", 3, 1000, true)
}
