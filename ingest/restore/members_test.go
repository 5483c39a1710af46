package restore

import (
	"crypto/rand"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group"
	"thermocline/ingest/group/topology"
	"thermocline/ingest/partition"
)

// members is a coordinator of groups that keeps what it has written.
type members struct {
	*group.Coordinator
	now     int64
	written []partition.CoordinatorRecord
}

// load begins anew, with the records of a slot.
func (m *members) load(t *testing.T, records iter.Seq2[string, []byte]) {
	o := group.OptionsOf(nil)
	o.NewID = rand.Text

	m.Coordinator = group.New(o, known{})
	m.SetWall(m.now, m.now)
	m.SetRoom(1 << 30)
	for key, value := range records {
		if err := m.Load(key, value); err != nil {
			t.Fatal(err)
		}
	}
	m.Loaded(m.now)
}

// call returns the response to a request, which may wait for a new group's first rebalance.
func (m *members) call(req kmsg.Request, version int16) (resp kmsg.Response) {
	req.SetVersion(version)
	m.Handle(m.now, group.Call{Request: req, Reply: func(r kmsg.Response) { resp = r }})

	for range 10 {
		for _, w := range m.Writes() {
			m.written = append(m.written, changes(w.Records)...)
			m.Written(w.Number)
		}
		if resp == nil {
			m.now += 1000
			m.Tick(m.now)
		}
	}
	return resp
}

// joinClassic returns the heartbeat of a stable group's only member.
func (m *members) joinClassic(name, protocolType string) *kmsg.HeartbeatRequest {
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{inputs}}
	joined := m.call(&kmsg.JoinGroupRequest{
		Group: name, ProtocolType: protocolType, SessionTimeoutMillis: 60_000, RebalanceTimeoutMillis: 60_000,
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
	}, 3).(*kmsg.JoinGroupResponse)

	m.call(&kmsg.SyncGroupRequest{Group: name, Generation: joined.Generation, MemberID: joined.MemberID}, 3)
	return &kmsg.HeartbeatRequest{Group: name, Generation: joined.Generation, MemberID: joined.MemberID}
}

// joinConsumer does the same with the protocol of KIP-848.
func (m *members) joinConsumer(name string) *kmsg.ConsumerGroupHeartbeatRequest {
	joined := m.call(&kmsg.ConsumerGroupHeartbeatRequest{
		Group: name, MemberID: "m", RebalanceTimeoutMillis: 60_000,
		SubscribedTopicNames: []string{inputs}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}, 1).(*kmsg.ConsumerGroupHeartbeatResponse)

	return &kmsg.ConsumerGroupHeartbeatRequest{Group: name, MemberID: "m", MemberEpoch: joined.MemberEpoch, RebalanceTimeoutMillis: -1}
}

// joinStreams does the same with the protocol of KIP-1071.
func (m *members) joinStreams(t *testing.T, name, member string) *kmsg.StreamsGroupHeartbeatRequest {
	t.Helper()
	join := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	join.Group, join.MemberID, join.RebalanceTimeoutMillis, join.ProcessID = name, member, 60_000, &member
	join.ActiveTasks, join.StandbyTasks, join.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	join.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []topology.Subtopology{{SubtopologyID: "0", SourceTopics: []string{inputs}}}}

	joined := m.call(join, 0).(*kmsg.StreamsGroupHeartbeatResponse)
	for _, status := range joined.Status {
		if strings.Contains(status.StatusDetail, "shut down") {
			t.Fatalf("%s joins %s: %s", member, name, status.StatusDetail)
		}
	}

	beat := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	beat.Group, beat.MemberID, beat.MemberEpoch = name, member, joined.MemberEpoch
	return beat
}

// A consumer that outlives the cluster is ahead of its group's offsets, and the results of what lies between may be lost.
func TestConsumersThatOutliveALossMustJoinAgain(t *testing.T) {
	m := &members{now: time.Now().UnixMilli()}
	m.load(t, func(func(string, []byte) bool) {})
	classic, worker, consumer := m.joinClassic("classic", "consumer"), m.joinClassic("workers", "connect"), m.joinConsumer("new")
	streams, ending := m.joinStreams(t, "streams", "m"), m.joinStreams(t, "ending", "m")
	ending.ShutdownApplication = true
	m.call(ending, 0)

	expect := func(when string, want error) {
		t.Helper()
		if err := kerr.ErrorForCode(m.call(classic, 3).(*kmsg.HeartbeatResponse).ErrorCode); err != want {
			t.Fatalf("%s, a classic member: expected %v, found %v", when, want, err)
		}
		if err := kerr.ErrorForCode(m.call(consumer, 1).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode); err != want {
			t.Fatalf("%s, a member of KIP-848: expected %v, found %v", when, want, err)
		}
		if err := kerr.ErrorForCode(m.call(streams, 0).(*kmsg.StreamsGroupHeartbeatResponse).ErrorCode); err != want {
			t.Fatalf("%s, a member of a Streams group: expected %v, found %v", when, want, err)
		}
		if err := kerr.ErrorForCode(m.call(worker, 3).(*kmsg.HeartbeatResponse).ErrorCode); err != nil {
			t.Fatalf("%s, a member that reads nothing: %v", when, err)
		}
	}
	expect("before the loss", nil)

	f := newFormer(t)
	for i := range m.written {
		f.do(1, &partition.CoordinatorWrite{After: uint64(i), Records: m.written[i : i+1]})
	}
	f.cut()

	m.load(t, looked(t, f.store, time.Time{}).Shards[0].State.Slot(0).All())
	expect("after the restore", kerr.UnknownMemberID)

	classic, consumer = m.joinClassic("classic", "consumer"), m.joinConsumer("new")
	streams = m.joinStreams(t, "streams", "m")
	expect("after joining again", nil)
	m.joinStreams(t, "ending", "another")
}
