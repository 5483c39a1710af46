package mirror

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestAGroupThatStandsBeforeAMarkerThatCanGoIsNamed(t *testing.T) {
	t.Parallel()
	source, target := startBroker(t), startBroker(t)
	old, young := time.Now().Add(-2*time.Hour), time.Now()

	for topic, c := range map[string]struct {
		first   time.Time
		bytes   int64
		refused bool
	}{
		"old":   {old, noLimit, true},
		"young": {young, noLimit, false},
		"small": {young, 100, true},
		"large": {young, 1000, false},
	} {
		// The source keeps everything, as Kafka does in a segment with a young record.
		created, err := source.CreateTopic(t.Context(), 1, 1, map[string]*string{"retention.ms": new("-1")}, topic)
		must(t, err)

		// A record at 0, its marker at 1, and the same at 2 and 3.
		producer := connect(t, source.raw.OptValue(kgo.SeedBrokers).([]string)[0], kgo.TransactionalID(topic)).raw
		for _, at := range []time.Time{c.first, young} {
			must(t, producer.BeginTransaction())
			must(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Timestamp: at}).FirstErr())
			must(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
		}
		for name, offset := range map[string]int64{"before": 1, "behind": 2, "done": 3} {
			must(t, source.CommitAllOffsets(t.Context(), topic+"-"+name, kadm.Offsets{topic: {0: {Topic: topic, TopicID: created.ID, At: offset, LeaderEpoch: -1}}}))
		}

		m := newTestMirror(t, source, target, topic, topic+"-.*")
		r, err := m.run(t.Context(), false, func(r *round) bool { return r.whole && r.pairs[0].to.end == 4 })
		must(t, err)

		r.pairs[0].retentionMillis, r.pairs[0].retentionBytes = time.Hour.Milliseconds(), c.bytes
		m.checkRetention(t.Context(), &r.survey, r.groups)

		found := r.first()
		named := len(found) == 1 && strings.Contains(fmt.Sprint(found), `-before" in `+topic+"/0: retention can delete its offset 1")
		if named != c.refused || !named && len(found) > 0 {
			t.Errorf("%s: expected a refusal for the group before the marker: %t, found %v", topic, c.refused, found)
		}
	}
}

func TestAGroupThatHasReadEverythingIsNamedIfTheLastMarkerCanGo(t *testing.T) {
	m := &mirror{source: withLog(t, "Ta=1 commit", 0).cluster, target: withLog(t, "Ta=1 commit", 0).cluster}
	p, s := pairOf(t, m, 2, 2), &survey{}
	p.retentionMillis, p.retentionBytes = time.Hour.Milliseconds(), noLimit

	m.checkStayInRange(t.Context(), s, p, map[string]int64{"before": 1, "behind": 2}, kadm.ListedOffset{Offset: 2})
	if found := s.first(); len(found) != 1 || !strings.Contains(found[0].Error(), "Its next record is at 2") {
		t.Errorf("expected a refusal for the group before the marker, found %v", found)
	}
}

// The expired record at 0 is trimmed, and still gives the marker at 1 its age.
func TestAGroupBeforeAMarkerThatBeginsTheLogIsNamed(t *testing.T) {
	t.Parallel()
	source := startBroker(t)
	created, err := source.CreateTopic(t.Context(), 1, 1, map[string]*string{"retention.ms": new("-1")}, "t")
	must(t, err)

	producer := connect(t, source.raw.OptValue(kgo.SeedBrokers).([]string)[0], kgo.TransactionalID("t")).raw
	for _, at := range []time.Time{time.Now().Add(-2 * time.Hour), time.Now()} {
		must(t, producer.BeginTransaction())
		must(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Timestamp: at}).FirstErr())
		must(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	}

	marker := kadm.Offsets{"t": {0: {Topic: "t", TopicID: created.ID, At: 1, LeaderEpoch: -1}}}
	must(t, source.CommitAllOffsets(t.Context(), "g", marker))
	m := newTestMirror(t, source, startBroker(t), "t", "g")
	_, err = m.run(t.Context(), false, func(r *round) bool { return r.whole && r.pairs[0].to.end == 4 })
	must(t, err)

	_, err = source.DeleteRecords(t.Context(), marker)
	must(t, err)
	r, err := m.run(t.Context(), false, func(r *round) bool { return r.whole && r.pairs[0].to.start == 1 })
	must(t, err)

	r.pairs[0].retentionMillis = time.Hour.Milliseconds()
	m.checkRetention(t.Context(), &r.survey, r.groups)
	if found := r.first(); !strings.Contains(fmt.Sprint(found), "retention can delete its offset 1") {
		t.Errorf("expected a refusal, found %v", found)
	}
}

// The source has compacted the offsets before 2 away. All records of these logs have expired.
func TestOnlyRecordsAndMarkersThatTheCopyStillHasPutAGroupOfACompactedTopicOutOfRange(t *testing.T) {
	for log, want := range map[string]bool{"a=1 b=1 b=2": true, "Ta=1 commit b=2": true, "a=1 gap b=2": false} {
		copied := withLog(t, log, 0)
		p := &pair{to: *copied.read.log, compacted: true, retentionMillis: time.Hour.Milliseconds(), retentionBytes: noLimit}

		if passed, err := copied.cluster.canPass(t.Context(), p, 1, 2, kadm.ListedOffset{Offset: 2}); passed != want || err != nil {
			t.Errorf("%s: expected %t, found %t and %v", log, want, passed, err)
		}
	}
}

func TestAGroupDoesNotPassForInRangeWhileALogCannotBeRead(t *testing.T) {
	const log = "Ta=1 commit b=2"
	readable, failing := withLog(t, log, 0), withLog(t, log, kerr.NotLeaderForPartition.Code)

	for name, c := range map[string]struct{ source, target *cursor }{"source": {failing, readable}, "target": {readable, failing}} {
		p := &pair{from: *c.source.read.log, to: *c.target.read.log, retentionMillis: time.Hour.Milliseconds(), retentionBytes: noLimit}
		p.to.end = 3

		var s survey
		m := &mirror{source: c.source.cluster, target: c.target.cluster}
		m.checkStayInRange(t.Context(), &s, p, map[string]int64{"g": 1}, kadm.ListedOffset{Offset: 2})

		if found := errors.Join(s.first()...); !errors.Is(found, kerr.NotLeaderForPartition) {
			t.Errorf("expected the failure of the %s, found %v", name, found)
		}
	}
}
