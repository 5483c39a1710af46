package mirror

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata/settings"
)

func expectTrouble(t *testing.T, s *survey, says string) {
	t.Helper()
	if found := s.first(); len(found) != 1 || lasts(found[0]) || !strings.Contains(found[0].Error(), says) {
		t.Errorf("expected to wait because %q, found %v", says, found)
	}
}

func TestRecordsAboveTheHighWatermarkAreMissed(t *testing.T) {
	source := faked(t, "source", kmsg.OffsetForLeaderEpoch, func(kmsg.Request) kmsg.Response {
		ends := []kmsg.OffsetForLeaderEpochResponseTopicPartition{{EndOffset: 8}}
		return &kmsg.OffsetForLeaderEpochResponse{Topics: []kmsg.OffsetForLeaderEpochResponseTopic{{Topic: "t", Partitions: ends}}}
	})
	s := &survey{
		mirrors: []*topic{{name: "t", from: kadm.TopicDetail{Partitions: kadm.PartitionDetails{0: {}}}}},
		pairs:   []*pair{{from: log{topic: "t", end: 5}, to: log{end: 5}}},
	}

	cuttingOver{&mirror{source: source}}.checkLogEnds(t.Context(), s)
	expectTrouble(t, s, "offsets 5 to 7")
}

func TestOffsetsOfAnOpenTransactionAreMissed(t *testing.T) {
	var id kadm.TopicID
	source := faked(t, "source", kmsg.OffsetFetch, func(req kmsg.Request) kmsg.Response {
		offsets := []kmsg.OffsetFetchResponseGroupTopicPartition{{Offset: 5}}
		if req.(*kmsg.OffsetFetchRequest).RequireStable {
			offsets[0].ErrorCode = kerr.UnstableOffsetCommit.Code
		}
		topics := []kmsg.OffsetFetchResponseGroupTopic{{Topic: "t", TopicID: id, Partitions: offsets}}
		return &kmsg.OffsetFetchResponse{Groups: []kmsg.OffsetFetchResponseGroup{{Group: "g", Topics: topics}}}
	})
	topics, err := source.ListTopics(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	id = topics["t"].ID

	at := position{pair: &pair{from: log{topic: "t"}}, from: kadm.Offset{At: 5}}
	r := &round{groups: []group{{name: "g", positions: []position{at}}}}
	source.checkPendingCommits(t.Context(), r)
	expectTrouble(t, &r.survey, "UNSTABLE_OFFSET_COMMIT")
}

func TestSettingsAreCopiedInTheTargetsTerms(t *testing.T) {
	from := config{"retention.bytes": {Value: new("-2")}, "message.timestamp.difference.max.ms": {Value: new("77")}}
	from.translate()

	changes, _ := (&topic{fromConfig: from}).settingsToCopy()
	var found string
	for _, c := range changes {
		found += fmt.Sprintf("%s=%s ", c.Name, *c.Value)
	}

	if expected := "message.timestamp.after.max.ms=77 message.timestamp.before.max.ms=77 retention.bytes=-1 "; found != expected {
		t.Errorf("expected %q, found %q", expected, found)
	}
}

func TestAnOpenTopicWhoseEndIsNotToldIsNotTakenForEmpty(t *testing.T) {
	target := faked(t, "target", kmsg.OffsetForLeaderEpoch, func(kmsg.Request) kmsg.Response { return &kmsg.OffsetForLeaderEpochResponse{} })
	source := faked(t, "source", kmsg.ListOffsets, func(req kmsg.Request) kmsg.Response {
		const latest = -1
		offsets := []kmsg.ListOffsetsResponseTopicPartition{{}}
		if req.(*kmsg.ListOffsetsRequest).Topics[0].Partitions[0].Timestamp == latest {
			offsets[0].Offset = 8
		}
		return &kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{{Topic: "t", Partitions: offsets}}}
	})

	s := &survey{moved: []*topic{{name: "t", to: kadm.TopicDetail{Partitions: kadm.PartitionDetails{0: {}}}}}}
	(&mirror{source: source, target: target}).checkMoved(t.Context(), s)
	expectTrouble(t, s, errUnanswered.Error())
}

func TestNoMirrorIsMadeWhileALeaderEpochIsUnknown(t *testing.T) {
	var bases []string
	target := faked(t, "target", kmsg.CreateTopics, func(req kmsg.Request) kmsg.Response {
		for _, c := range req.(*kmsg.CreateTopicsRequest).Topics[0].Configs {
			if c.Name == settings.EpochBase {
				bases = append(bases, *c.Value)
			}
		}
		return &kmsg.CreateTopicsResponse{Topics: []kmsg.CreateTopicsResponseTopic{{Topic: "new"}}}
	})
	m := &mirror{target: target}

	partitions := kadm.PartitionDetails{0: {LeaderEpoch: 3}, 1: {Partition: 1, Leader: -1, LeaderEpoch: -1}}
	missing := &topic{name: "new", from: kadm.TopicDetail{Partitions: partitions}}
	s := &survey{missing: []*topic{missing}}
	m.followTopics(t.Context(), s)
	expectTrouble(t, s, "partition 1 has no leader")

	// Kafka tells the epoch of a partition that is offline.
	partitions[1] = kadm.PartitionDetail{Partition: 1, Leader: -1, LeaderEpoch: 1_000_002}
	if err := m.create(t.Context(), missing); err != nil || !slices.Equal(bases, []string{"1100002"}) {
		t.Errorf("expected one topic, with a base above the source's epochs, found %v and %v", bases, err)
	}

	// Kafka before 2.1 tells no epochs at all.
	partitions[1] = kadm.PartitionDetail{Partition: 1, LeaderEpoch: -1}
	must(t, m.create(t.Context(), missing))
}

func TestTheOldLimitOnTimestampsHoldsWhereNoNewOneIsSet(t *testing.T) {
	const none = "9223372036854775807"
	for name, test := range map[string]struct{ also, before string }{
		"Kafka 3.9":   {"retention.ms", "77"},
		"Thermocline": {settings.MirrorOf, none},
	} {
		from := config{
			test.also:                             {},
			"message.timestamp.difference.max.ms": {Value: new("77")},
			"message.timestamp.before.max.ms":     {Value: new(none)},
			"message.timestamp.after.max.ms":      {Value: new("5")},
		}
		from.translate()

		before, after := from.value("message.timestamp.before.max.ms"), from.value("message.timestamp.after.max.ms")
		if before != test.before || after != "5" {
			t.Errorf("%s: expected %s before and 5 after, found %s and %s", name, test.before, before, after)
		}
	}
}
