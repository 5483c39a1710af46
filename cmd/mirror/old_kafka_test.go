package mirror

import (
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"thermocline/metadata"
)

// The responses in these tests are those of Kafka 1.1.1, 2.3.1 and 2.8.2 with ZooKeeper.

func TestValuesThatOnlyOlderKafkasTakeAreCopied(t *testing.T) {
	for _, test := range []struct{ name, there, here string }{
		{"retention.ms", "-2", "-1"},
		{"retention.ms", "-1000", "-1"},
		{"retention.ms", "0", "0"},
		{"segment.ms", "0", "1"},
	} {
		from := config{test.name: {Value: &test.there, Source: kmsg.ConfigSourceDynamicTopicConfig}}
		from.translate()

		changes, leftOut := (&topic{fromConfig: from}).settingsToCopy()
		if len(changes) != 1 || *changes[0].Value != test.here {
			t.Errorf("%s=%s: expected it to be copied as %s, found %d changes, and %q left out", test.name, test.there, test.here, len(changes), leftOut)
		}
	}
}

// alsoAnswering gives a faked cluster own answers to a second kind of request.
func alsoAnswering(key kmsg.Key, answer func(kmsg.Request) kmsg.Response) func(*kfake.Cluster) {
	return func(c *kfake.Cluster) {
		c.ControlKey(key.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			resp := answer(req)
			resp.SetVersion(req.GetVersion())
			return resp, nil, true
		})
	}
}

func silent() voice { return voice{out: io.Discard, held: map[string]time.Time{}} }

func TestUnreplicatedRecordsAreFoundWithoutLeaderEpochs(t *testing.T) {
	listed := alsoAnswering(kmsg.ListOffsets, func(req kmsg.Request) kmsg.Response {
		ends := []kmsg.ListOffsetsResponseTopicPartition{{Offset: 5}}
		if req.(*kmsg.ListOffsetsRequest).ReplicaID == -2 {
			ends[0].Offset = 8
		}
		return &kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{{Topic: "t", Partitions: ends}}}
	})

	for name, end := range map[string]kmsg.OffsetForLeaderEpochResponseTopicPartition{
		"no such epoch":    {LeaderEpoch: -1, EndOffset: -1},
		"only for brokers": {ErrorCode: kerr.ClusterAuthorizationFailed.Code},
	} {
		t.Run(name, func(t *testing.T) {
			source := faked(t, "source", kmsg.OffsetForLeaderEpoch, func(kmsg.Request) kmsg.Response {
				ends := []kmsg.OffsetForLeaderEpochResponseTopicPartition{end}
				return &kmsg.OffsetForLeaderEpochResponse{Topics: []kmsg.OffsetForLeaderEpochResponseTopic{{Topic: "t", Partitions: ends}}}
			}, listed)
			s := &survey{
				mirrors: []*topic{{name: "t", from: kadm.TopicDetail{Partitions: kadm.PartitionDetails{0: {LeaderEpoch: -1}}}}},
				pairs:   []*pair{{from: log{topic: "t", end: 5}, to: log{topic: "t", end: 5}}},
			}

			cuttingOver{&mirror{source: source, say: silent()}}.checkLogEnds(t.Context(), s)
			expectTrouble(t, s, "offsets 5 to 7")
		})
	}
}

func TestHiddenGroupsAreNoticedWithoutDescribeCluster(t *testing.T) {
	unserved := func(kmsg.Request) kmsg.Response {
		return &kmsg.DescribeClusterResponse{ErrorCode: kerr.UnsupportedVersion.Code}
	}

	for name, test := range map[string]struct {
		code    int16
		refused bool
	}{
		"with the right":        {0, false},
		"without an authorizer": {kerr.SecurityDisabled.Code, false},
		"without the right":     {kerr.ClusterAuthorizationFailed.Code, true},
	} {
		source := faked(t, "source", kmsg.DescribeCluster, unserved, alsoAnswering(kmsg.DescribeACLs, func(kmsg.Request) kmsg.Response {
			return &kmsg.DescribeACLsResponse{ErrorCode: test.code}
		}))

		var said strings.Builder
		m := &mirror{source: source, say: voice{out: &said, held: map[string]time.Time{}}}
		s := &survey{fromCoordinators: 50}
		m.checkHiddenGroups(t.Context(), s, nil)

		if found := s.first(); !refusesWith(found, test.refused, "DESCRIBE on the cluster") || said.Len() > 0 {
			t.Errorf("%s: expected a refusal: %t, and no warning, found %v and %q", name, test.refused, found, said.String())
		}
	}
}

func TestABrokerThatKnowsNoTopicsYetIsWaitedFor(t *testing.T) {
	for name, test := range map[string]struct{ seenBefore, knowsBrokers, waits bool }{
		"before the controller's first request": {false, false, true},
		"before its second":                     {true, true, true},
		"a user who is shown no topics":         {false, true, false},
	} {
		var starting atomic.Bool
		var brokers []kmsg.MetadataResponseBroker
		source := faked(t, "source", kmsg.DeleteACLs, nil, func(c *kfake.Cluster) {
			c.ControlKey(kmsg.Metadata.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
				c.KeepControl()
				resp := &kmsg.MetadataResponse{Version: req.GetVersion(), ClusterID: new("source"), ControllerID: -1}
				if test.knowsBrokers {
					resp.Brokers = brokers
				}
				return resp, nil, starting.Load()
			})
		})
		known, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), source.raw)
		must(t, err)
		brokers = known.Brokers

		m := &mirror{source: source, target: faked(t, "target", kmsg.DeleteACLs, nil)}
		must(t, m.Topics.Set("t"))
		if test.seenBefore {
			must(t, m.look(t.Context(), &survey{}))
		}

		starting.Store(true)
		if err := m.look(t.Context(), &survey{}); err == nil || lasts(err) == test.waits {
			t.Errorf("%s: expected to wait: %t, found %v", name, test.waits, err)
		}
	}
}

func TestAnOldFormatBehindCopiedBatchesIsNamed(t *testing.T) {
	source := faked(t, "source", kmsg.Fetch, func(req kmsg.Request) kmsg.Response {
		const magicAt = 16
		asked := req.(*kmsg.FetchRequest).Topics[0]
		p := kmsg.NewFetchResponseTopicPartition()
		p.RecordBatches = make([]byte, 64)
		p.RecordBatches[magicAt] = 1
		return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Topic: asked.Topic, TopicID: asked.TopicID, Partitions: []kmsg.FetchResponseTopicPartition{p}}}}
	})

	p := &pair{from: onlyLog(t, source)}
	refused := &read{log: &p.from, offset: 10, lastEpoch: 0, err: errTrimmed}
	(&lane{mirror: &mirror{source: source}}).fetchWithoutEpoch(t.Context(), p, refused)
	if !errors.Is(refused.err, errOldFormat) {
		t.Errorf("expected the format to be named, found %v", refused.err)
	}
}

func TestPendingCommitsAreFoundInTheOffsetsTopic(t *testing.T) {
	const partitions = 3
	own := int32(kafkaPartitionOf("g", partitions))

	for name, test := range map[string]struct {
		kafka  *kversion.Versions
		openIn int32
		waits  bool
	}{
		"in the group's partition": {kversion.V2_4_0(), own, true},
		"in another one":           {kversion.V2_4_0(), (own + 1) % partitions, false},
		"in a Kafka that tells":    {kversion.V2_5_0(), own, false},
	} {
		fake, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.MaxVersions(test.kafka), kfake.SeedTopics(partitions, metadata.OffsetsTopic))
		must(t, err)
		t.Cleanup(fake.Close)

		alsoAnswering(kmsg.ListOffsets, func(req kmsg.Request) kmsg.Response {
			var ends []kmsg.ListOffsetsResponseTopicPartition
			for n := range int32(partitions) {
				ends = append(ends, kmsg.ListOffsetsResponseTopicPartition{Partition: n, Offset: 8})
			}
			if req.(*kmsg.ListOffsetsRequest).IsolationLevel == readCommitted {
				ends[test.openIn].Offset = 7
			}
			return &kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{{Topic: metadata.OffsetsTopic, Partitions: ends}}}
		})(fake)

		r := &round{survey: survey{fromCoordinators: partitions}, groups: []group{{name: "g"}}}
		connect(t, fake.ListenAddrs()[0]).checkPendingCommits(t.Context(), r)
		if test.waits {
			expectTrouble(t, &r.survey, `may change those of group "g"`)
		} else if found := r.first(); len(found) > 0 {
			t.Errorf("%s: expected no wait, found %v", name, found)
		}
	}
}

func TestAnInvalidValueThatDecidesWhatIsKeptIsRefused(t *testing.T) {
	for _, test := range []struct {
		name, value string
		refused     bool
	}{
		{"cleanup.policy", "Compact", true},
		{"delete.retention.ms", "-1", true},
		{"cleanup.policy", "compact", false},
		{"retention.ms", "-2", false},
		{"segment.bytes", "0", false},
	} {
		from := config{test.name: {Value: &test.value, Source: kmsg.ConfigSourceStaticBrokerConfig}}
		from.translate()

		s := &survey{mirrors: []*topic{{name: "t", fromConfig: from}}}
		m := &mirror{target: &cluster{}}
		m.checkDefaults(t.Context(), s)

		found := s.first()
		if refused := len(found) == 1 && lasts(found[0]); refused != test.refused {
			t.Errorf("%+v: found %v", test, found)
		}
	}
}

// unlisting is a Kafka 2.4 whose only partition has just got a new leader, which tells its last stable offset but not its end.
func unlisting(t *testing.T, topic string) *cluster {
	fake, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.MaxVersions(kversion.V2_4_0()), kfake.SeedTopics(1, topic))
	must(t, err)
	t.Cleanup(fake.Close)

	alsoAnswering(kmsg.ListOffsets, func(req kmsg.Request) kmsg.Response {
		end := kmsg.ListOffsetsResponseTopicPartition{Offset: 7}
		if req.(*kmsg.ListOffsetsRequest).IsolationLevel != readCommitted {
			end.Offset, end.ErrorCode = -1, kerr.OffsetNotAvailable.Code
		}
		return &kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsResponseTopicPartition{end}}}}
	})(fake)
	return connect(t, fake.ListenAddrs()[0])
}

func TestALogEndThatIsNotListedYetIsWaitedFor(t *testing.T) {
	s := &survey{pairs: []*pair{{from: log{topic: "t", end: 5}, to: log{topic: "t", end: 5}}}}

	cuttingOver{&mirror{source: unlisting(t, "t"), say: silent()}}.checkListedLogEnds(t.Context(), s, s.pairs)
	expectTrouble(t, s, "OFFSET_NOT_AVAILABLE")
}

func TestAnOffsetsTopicWhoseEndIsNotListedMayHavePendingCommits(t *testing.T) {
	r := &round{survey: survey{fromCoordinators: 1}, groups: []group{{name: "g"}}}

	if err := unlisting(t, metadata.OffsetsTopic).awaitUnseenCommits(t.Context(), r); !errors.Is(err, kerr.OffsetNotAvailable) {
		t.Errorf("expected the failure of the listing, found %v", err)
	}
}
