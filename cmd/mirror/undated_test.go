package mirror

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// retention.bytes may take the first record. Then the nearest one with a timestamp decides.
func TestAYoungRecordThatMayGoBySizeDoesNotVouchForOneWithoutATimestamp(t *testing.T) {
	t.Parallel()
	source, target := startBroker(t), startBroker(t)
	old, young, undated := time.Now().Add(-2*time.Hour), time.Now(), time.UnixMilli(-1)

	for topic, nearest := range map[string]time.Time{"old": old, "young": young} {
		created, err := source.CreateTopic(t.Context(), 1, 1, map[string]*string{"retention.ms": new("3600000"), "retention.bytes": new("1000000")}, topic)
		must(t, err)
		for _, at := range []time.Time{young, nearest, undated, young} {
			must(t, source.raw.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Timestamp: at}).FirstErr())
		}
		must(t, source.CommitAllOffsets(t.Context(), topic, kadm.Offsets{topic: {0: {Topic: topic, TopicID: created.ID, At: 2, LeaderEpoch: -1}}}))

		err = cuttingOver{newTestMirror(t, source, target, topic, topic)}.checkFirst(t.Context())
		if refused := strings.Contains(fmt.Sprint(err), "has yet to read the offsets 2 to 2"); refused != (topic == "old") || !refused && err != nil {
			t.Errorf("behind %s records: expected a refusal only behind old ones, found %v", topic, err)
		}
	}
}

// Compaction may take the young record, and leave the one without a timestamp beside the old one.
func TestAYoungRecordThatMayBeCompactedDoesNotVouchForOneWithoutATimestamp(t *testing.T) {
	t.Parallel()
	source, target := startBroker(t), startBroker(t)
	old, young, undated := time.Now().Add(-2*time.Hour), time.Now(), time.UnixMilli(-1)

	for topic, first := range map[string]time.Time{"old": old, "young": young} {
		created, err := source.CreateTopic(t.Context(), 1, 1, map[string]*string{"retention.ms": new("3600000"), "cleanup.policy": new("compact,delete")}, topic)
		must(t, err)
		for i, at := range []time.Time{first, young, undated, young} {
			must(t, source.raw.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Key: []byte{byte(i)}, Value: []byte("v"), Timestamp: at}).FirstErr())
		}
		must(t, source.CommitAllOffsets(t.Context(), topic, kadm.Offsets{topic: {0: {Topic: topic, TopicID: created.ID, At: 1, LeaderEpoch: -1}}}))

		err = cuttingOver{newTestMirror(t, source, target, topic, topic)}.checkFirst(t.Context())
		if refused := strings.Contains(fmt.Sprint(err), "has yet to read the offsets 2 to 2"); refused != (topic == "old") || !refused && err != nil {
			t.Errorf("behind %s records: expected a refusal only behind old ones, found %v", topic, err)
		}
	}
}
