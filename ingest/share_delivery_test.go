package ingest

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/partition/delivery"
	"thermocline/metadata"
	"thermocline/wal/batch"
)

// shareWorker is a member of the share group "g", with a session at one server.
type shareWorker struct {
	*rawClient
	id         string
	topic      metadata.TopicID
	partitions []int32
	epoch      int32
}

type shareRecord struct {
	partition int32
	offset    int64
}

// fetch acknowledges records with one type, and returns those that it acquires.
func (w *shareWorker) fetch(most, waitMillis int32, outcome delivery.Type, acknowledged ...shareRecord) (got []shareRecord) {
	topic := kmsg.ShareFetchRequestTopic{TopicID: w.topic}
	for _, p := range w.partitions {
		named := kmsg.ShareFetchRequestTopicPartition{Partition: p}
		for _, r := range acknowledged {
			if r.partition == p {
				ack := kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{FirstOffset: r.offset, LastOffset: r.offset, AcknowledgeTypes: []int8{int8(outcome)}}
				named.AcknowledgementBatches = append(named.AcknowledgementBatches, ack)
			}
		}
		topic.Partitions = append(topic.Partitions, named)
	}

	resp := ask[*kmsg.ShareFetchResponse](w.rawClient, &kmsg.ShareFetchRequest{
		Version: 1, GroupID: new("g"), MemberID: &w.id, ShareSessionEpoch: w.epoch, Topics: []kmsg.ShareFetchRequestTopic{topic},
		MaxRecords: most, MaxBytes: 1 << 20, MinBytes: 1, MaxWaitMillis: waitMillis,
	})
	w.epoch++
	if refusal := refusalIn(resp); refusal != nil {
		w.T.Fatal(refusal)
	}

	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			for _, a := range p.AcquiredRecords {
				for offset := a.FirstOffset; offset <= a.LastOffset; offset++ {
					got = append(got, shareRecord{p.Partition, offset})
				}
			}
		}
	}
	return got
}

func joinShareGroup(w *rawClient, topic string) {
	ask[kmsg.Response](w, &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: "g", MemberID: "m", SubscribedTopicNames: []string{topic}})
}

func TestAShareGroupReadsAnAddedPartitionFromItsStart(t *testing.T) {
	s := startServer(t, newFakeCluster(2), nil)
	create(t, s, "jobs", 2, nil)
	client := dial(t, s.addr)
	joinShareGroup(client, "jobs")

	grow := &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "jobs", Count: 3}}}
	if refusal := refusalIn(ask[kmsg.Response](client, grow)); refusal != nil {
		t.Fatal(refusal)
	}
	row := topicOf(t, s, "jobs")
	for p := range int32(3) {
		ask[kmsg.Response](client, produceRequest(9, row, p, -1, testBatch(batch.None, "a", "b")))
	}

	w := &shareWorker{rawClient: client, id: "m", topic: row.ID, partitions: []int32{0, 1, 2}}
	got := w.fetch(100, 5000, delivery.Accept)
	if !slices.Equal(got, []shareRecord{{2, 0}, {2, 1}}) {
		t.Errorf("expected the records of the added partition and no others, found %v", got)
	}
}

// startFailedRecords returns a server at which the two records of each of four partitions have
// one delivery left.
func startFailedRecords(t *testing.T) (*testServer, *shareWorker) {
	s := startServer(t, newFakeCluster(2), func(c *Config) { c.File = map[string]string{"group.share.delivery.count.limit": "2"} })
	create(t, s, "jobs", 4, nil)
	row := topicOf(t, s, "jobs")
	w := &shareWorker{rawClient: dial(t, s.addr), id: "m", topic: row.ID, partitions: []int32{0, 1, 2, 3}}

	topic := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: "jobs"}
	for _, p := range w.partitions {
		topic.Partitions = append(topic.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: p})
		ask[kmsg.Response](w.rawClient, produceRequest(9, row, p, -1, testBatch(batch.None, "a", "b")))
	}
	ask[kmsg.Response](w.rawClient, &kmsg.AlterShareGroupOffsetsRequest{GroupID: "g", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{topic}})

	var held []shareRecord
	eventually(t, "all records are acquired", func() bool {
		held = append(held, w.fetch(100, 100, delivery.Accept)...)
		return len(held) == 8
	})
	w.fetch(0, 0, delivery.Release, held...)
	return s, w
}

func TestOnlyTheRecordThatFailsAloneIsGivenUp(t *testing.T) {
	s, w := startFailedRecords(t)
	poison := shareRecord{1, 0}
	// New records of another partition must not join a last attempt either.
	ask[kmsg.Response](w.rawClient, produceRequest(9, topicOf(t, s, "jobs"), 0, -1, testBatch(batch.None, "c")))

	var held []shareRecord
	for range 9 {
		outcome := delivery.Accept
		if slices.Contains(held, poison) {
			outcome = delivery.Release
		}
		held = w.fetch(100, 5000, outcome, held...)
		if len(held) != 1 {
			t.Fatalf("expected one record, found %v", held)
		}
	}

	outcome := delivery.Accept
	if held[0] == poison {
		outcome = delivery.Release
	}
	w.fetch(0, 0, outcome, held...)
	if stats := s.shares.Stats(); stats.Accepted != 8 || stats.Exhausted != 1 {
		t.Errorf("expected 8 records to be accepted and one to be given up, found %+v", stats)
	}
}

// A client that fetches ahead, or from several brokers, would lose both records in one crash.
func TestAMemberGetsNoSecondLastAttempt(t *testing.T) {
	s, w := startFailedRecords(t)
	first := w.fetch(100, 5000, delivery.Accept)
	if ahead := w.fetch(100, 240_000, delivery.Accept); len(first) != 1 || len(ahead) != 0 {
		t.Fatalf("expected one record and then none, found %v and %v", first, ahead)
	}

	other := &shareWorker{rawClient: dial(t, s.addr), id: "other", topic: w.topic, partitions: w.partitions}
	if got := other.fetch(100, 5000, delivery.Accept); len(got) != 1 {
		t.Errorf("expected a record for another member, found %v", got)
	}
	if got := w.fetch(100, 5000, delivery.Accept, first...); len(got) != 1 {
		t.Errorf("expected a record after the first was accepted, found %v", got)
	}
}

func TestQuestionsForACoordinatorSurviveTheWayToAnotherBroker(t *testing.T) {
	one := []shareOffset{{Topic: metadata.TopicID{7}, Partition: 3, Start: 9}}
	for _, sent := range []*shareLeaderRequest{
		{op: isAddedPartition, shard: 2, group: "g", offsets: one},
		{op: claimLastAttempt, shard: 2, group: "g", offsets: one, member: "m", lockMillis: 30_000},
	} {
		t.Run(fmt.Sprint("operation ", sent.op), func(t *testing.T) {
			if got := decodeShareLeaderRequest(sent.encode()); !reflect.DeepEqual(got, sent) {
				t.Errorf("expected %+v, found %+v", sent, got)
			}

			sent.offsets = nil
			if got := decodeShareLeaderRequest(sent.encode()); got != nil {
				t.Errorf("a question about no partition is taken: %+v", got)
			}
		})
	}
}
