package mirror

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// It may age from its upload, and so uncover the expired records behind it.
func TestABatchWithoutATimestampDoesNotStopRetention(t *testing.T) {
	const noTimestamp = -1
	p := &pair{retentionMillis: time.Hour.Milliseconds()}

	for timestamp, want := range map[int64]bool{noTimestamp: false, time.Now().UnixMilli(): true} {
		if found := p.stopsRetention(timestamp); found != want {
			t.Errorf("timestamp %d: expected %v, found %v", timestamp, want, found)
		}
	}
}

func TestTheSlowestGroupIsCheckedBesideOneThatHasCaughtUp(t *testing.T) {
	t.Parallel()
	source, target := startBroker(t), startBroker(t)

	created, err := source.CreateTopic(t.Context(), 1, 1, map[string]*string{"retention.bytes": new("100")}, "t")
	must(t, err)
	for range 3 {
		must(t, source.raw.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("value")}).FirstErr())
	}
	for group, offset := range map[string]int64{"slow": 0, "fast": 3} {
		must(t, source.CommitAllOffsets(t.Context(), group, kadm.Offsets{"t": {0: {Topic: "t", TopicID: created.ID, At: offset, LeaderEpoch: -1}}}))
	}

	err = cuttingOver{newTestMirror(t, source, target, "t", "slow|fast")}.checkFirst(t.Context())
	if text := fmt.Sprint(err); !strings.Contains(text, `group "slow" in t/0: it has yet to read offset 0`) || strings.Contains(text, "fast") {
		t.Errorf("expected a refusal for the slow group alone, found %v", err)
	}
}

// A share group is not copied. But once its records are gone, nobody can place it where it was.
func TestTheBacklogOfAShareGroupIsChecked(t *testing.T) {
	t.Parallel()
	source, target := startBroker(t), startBroker(t)

	_, err := source.CreateTopic(t.Context(), 1, 1, map[string]*string{"retention.bytes": new("100")}, "t")
	must(t, err)
	for range 3 {
		must(t, source.raw.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("value")}).FirstErr())
	}
	for group, offset := range map[string]int64{"slow": 0, "fast": 3, "left-out": 0} {
		_, err := source.AlterShareGroupOffsets(t.Context(), group, kadm.Offsets{"t": {0: {Topic: "t", At: offset}}})
		must(t, err)
	}

	m := newTestMirror(t, source, target, "t", "slow|fast")
	for _, err := range []error{cuttingOver{m}.checkFirst(t.Context()), m.verify(t.Context())} {
		if text := fmt.Sprint(err); !strings.Contains(text, `group "slow" in t/0: it has yet to read offset 0`) || strings.Count(text, `group "`) > 1 {
			t.Errorf("expected a refusal for the slow group alone, found %v", err)
		}
	}
}

func TestAShareGroupWhoseOffsetsAreRefusedDoesNotPassForChecked(t *testing.T) {
	listed := func(kmsg.Request) kmsg.Response {
		return &kmsg.ListGroupsResponse{Groups: []kmsg.ListGroupsResponseGroup{{Group: "g", ProtocolType: "share"}}}
	}
	source := faked(t, "source", kmsg.ListGroups, listed, func(c *kfake.Cluster) {
		c.ControlKey(kmsg.DescribeShareGroupOffsets.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
			resp := req.ResponseKind().(*kmsg.DescribeShareGroupOffsetsResponse)
			resp.Groups = []kmsg.DescribeShareGroupOffsetsResponseGroup{{GroupID: "g", ErrorCode: kerr.GroupAuthorizationFailed.Code}}
			return resp, nil, true
		})
	})

	s := &survey{}
	newTestMirror(t, source, source, "t", "g").checkRetention(t.Context(), s, nil)
	if found := s.first(); len(found) != 1 || !errors.Is(found[0], kerr.GroupAuthorizationFailed) {
		t.Errorf("expected the source's refusal, found %v", found)
	}
}

// The target's store is slow: it finds no more than a hundred offsets within a request's deadline.
func TestExpiredRecordsAreLookedUpInRequestsThatASlowStoreCanServe(t *testing.T) {
	const partitions, allExpired, end = 250, 7, 1000
	target := faked(t, "target", kmsg.ListOffsets, func(req kmsg.Request) kmsg.Response {
		found := kmsg.ListOffsetsResponseTopic{Topic: "wide"}
		for i, asked := range req.(*kmsg.ListOffsetsRequest).Topics[0].Partitions {
			p := kmsg.ListOffsetsResponseTopicPartition{Partition: asked.Partition, Offset: int64(asked.Partition)}
			if i >= 100 {
				p.ErrorCode = kerr.RequestTimedOut.Code
			}
			if p.Partition == allExpired {
				p.Offset = -1
			}
			found.Partitions = append(found.Partitions, p)
		}
		return &kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{found}}
	})
	_, err := target.CreateTopic(t.Context(), partitions, 1, nil, "wide")
	must(t, err)

	var pairs []*pair
	for i := range int32(partitions) {
		pairs = append(pairs, &pair{to: log{topic: "wide", partition: i, end: end}, retentionMillis: time.Hour.Milliseconds()})
	}
	kept, err := target.firstKept(t.Context(), pairs)
	must(t, err)

	for i, p := range pairs {
		wanted := int64(i)
		if i == allExpired {
			wanted = end
		}
		if found, listed := kept[p]; !listed || found.Offset != wanted {
			t.Errorf("partition %d: expected offset %d, found %d (listed: %v)", i, wanted, found.Offset, listed)
		}
	}
}

func TestUnreadRecordsWithoutATimestampMayGoWithExpiredOnes(t *testing.T) {
	t.Parallel()
	source, target := startBroker(t), startBroker(t)
	old, young, undated := time.Now().Add(-2*time.Hour), time.Now(), time.UnixMilli(-1)

	// The group has read the first two records.
	for topic, times := range map[string][]time.Time{
		"old":     {old, old, undated, young},
		"young":   {young, old, undated, young},
		"undated": {undated, undated, undated, young},
		"ahead":   {old, old, young.Add(30 * time.Minute), undated},
	} {
		// The source keeps everything, as Kafka does in a segment with a young record.
		created, err := source.CreateTopic(t.Context(), 1, 1, map[string]*string{"retention.ms": new("-1")}, topic)
		must(t, err)
		for _, at := range times {
			must(t, source.raw.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Timestamp: at}).FirstErr())
		}
		must(t, source.CommitAllOffsets(t.Context(), topic, kadm.Offsets{topic: {0: {Topic: topic, TopicID: created.ID, At: 2, LeaderEpoch: -1}}}))

		m := newTestMirror(t, source, target, topic, topic)
		r, err := m.run(t.Context(), false, func(r *round) bool { return r.whole })
		must(t, err)

		r.pairs[0].retentionMillis = time.Hour.Milliseconds()
		m.checkRetention(t.Context(), &r.survey, r.groups)
		if found := fmt.Sprint(r.first()); strings.Contains(found, "has yet to read the offsets 2 to 2") != (topic == "old") || topic != "old" && found != "[]" {
			t.Errorf("behind %s records: expected a refusal only behind old ones, found %s", topic, found)
		}
	}
}

func TestABacklogThatCannotBeReadVouchesForNoGroup(t *testing.T) {
	p := &pair{retentionMillis: time.Hour.Milliseconds()}
	unread := withLog(t, "a=1 a=2", kerr.NotLeaderForPartition.Code)
	unread.end = 2

	if expired, _, err := p.findExpired(t.Context(), *unread, func() (bool, error) { return false, nil }); !errors.Is(err, kerr.NotLeaderForPartition) {
		t.Errorf("expected the source's failure, found %v and %v", expired, err)
	}
}
