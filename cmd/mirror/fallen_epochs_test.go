package mirror

import (
	"errors"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/batch"
)

// withBatches returns a cluster whose only partition has these batches. Like Kafka, it refuses a fetch after an epoch above its last.
func withBatches(t *testing.T, id string, batches ...batch.Batch) *cluster {
	return faked(t, id, kmsg.Fetch, func(req kmsg.Request) kmsg.Response {
		topic := req.(*kmsg.FetchRequest).Topics[0]
		asked, last := topic.Partitions[0], batches[len(batches)-1]

		p := kmsg.NewFetchResponseTopicPartition()
		p.HighWatermark = last.LastOffset() + 1
		p.RecordBatches = slices.Concat(batches...)
		if asked.LastFetchedEpoch > last.LeaderEpoch() {
			p.ErrorCode = kerr.OffsetOutOfRange.Code
		}

		partitions := []kmsg.FetchResponseTopicPartition{p}
		return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Topic: topic.Topic, TopicID: topic.TopicID, Partitions: partitions}}}
	})
}

func TestACopyGoesOnWhereTheSourcesEpochsFall(t *testing.T) {
	for name, c := range map[string]struct {
		first  batch.Batch
		goesOn bool
	}{
		"the same log":          {batchAt(0, 4, "a", "b"), true},
		"another first record":  {batchAt(0, 4, "x", "b"), false},
		"written anew, as well": {batchAt(0, 5, "a", "b"), false},
	} {
		m := &mirror{
			source: withBatches(t, "source", c.first, batchAt(2, 2, "c")),
			target: withBatches(t, "target", batchAt(0, 4, "a", "b"), batchAt(2, 4, "c")),
		}

		// The copy ends before the fall, and then behind it.
		for end, goesOn := range map[int64]bool{2: c.goesOn, 3: true} {
			p := pairOf(t, m, 3, end)
			l := &lane{mirror: m, troubles: &troubles{}, pairs: []*pair{p}}

			l.step(t.Context()) // Without room, it writes nothing.
			if err := errors.Join(l.troubles.first()...); (err == nil) != goesOn {
				t.Errorf("%s, from offset %d: expected it to go on: %t, found %v", name, end, goesOn, err)
			}
		}
	}
}

func TestOnlyTheEpochBeforeMayReplaceAFallenOne(t *testing.T) {
	for epoch, equal := range map[int32]bool{4: true, 5: false} {
		m := &mirror{
			source: withBatches(t, "source", batchAt(0, 4, "a"), batchAt(1, 2, "b")),
			target: withBatches(t, "target", batchAt(0, 4, "a"), batchAt(1, epoch, "b")),
		}

		if err := m.compare(t.Context(), pairOf(t, m, 2, 2)); (err == nil) != equal {
			t.Errorf("epoch %d: expected equal logs: %t, found %v", epoch, equal, err)
		}
	}
}

// endingEpochs returns a cluster in whose only partition each epoch ends at the given offset.
func endingEpochs(t *testing.T, id string, ends map[int32]int64) *cluster {
	return faked(t, id, kmsg.OffsetForLeaderEpoch, func(req kmsg.Request) kmsg.Response {
		epoch := req.(*kmsg.OffsetForLeaderEpochRequest).Topics[0].Partitions[0].LeaderEpoch
		partitions := []kmsg.OffsetForLeaderEpochResponseTopicPartition{{LeaderEpoch: epoch, EndOffset: ends[epoch]}}
		return &kmsg.OffsetForLeaderEpochResponse{Topics: []kmsg.OffsetForLeaderEpochResponseTopic{{Topic: "t", Partitions: partitions}}}
	})
}

func TestAnOffsetLosesItsEpochIfOnlyTheTargetWouldReportATruncation(t *testing.T) {
	m := &mirror{
		source: endingEpochs(t, "source", map[int32]int64{0: 30, 2: 65}),
		target: endingEpochs(t, "target", map[int32]int64{0: 30, 2: 40}),
	}
	p := pairOf(t, m, 65, 65)
	p.last = lastBatch{end: 65, epoch: 4}

	cases := []struct {
		at          int64
		epoch, want int32
	}{{30, 0, 0}, {35, 0, 0}, {40, 2, 2}, {60, 2, -1}}

	var groups []group
	for _, c := range cases {
		o := kadm.Offset{At: c.at, LeaderEpoch: c.epoch}
		groups = append(groups, group{positions: []position{{pair: p, from: o, to: o, copied: true}}})
	}
	must(t, m.findFallenEpochs(t.Context(), groups))

	for i, c := range cases {
		found := &groups[i].positions[0]
		if epoch := found.wanted().LeaderEpoch; epoch != c.want || found.isDue() != (c.want != c.epoch) {
			t.Errorf("offset %d of epoch %d: expected epoch %d, found %d, due: %t", c.at, c.epoch, c.want, epoch, found.isDue())
		}
	}
}

func TestNoEpochHasFallenBeforeALogsFirstBatch(t *testing.T) {
	m := &mirror{source: withBatches(t, "source", batchAt(0, 2, "a")), target: withBatches(t, "target", batchAt(0, 4, "a"))}

	if err := m.compare(t.Context(), pairOf(t, m, 1, 1)); !lasts(err) {
		t.Errorf("expected the logs to differ, found %v", err)
	}
}

// The source has lost the copy's last batch, and ends before it.
func TestARefusalForAnEpochStandsIfTheSourceLacksTheLastBatch(t *testing.T) {
	m := &mirror{
		source: withBatches(t, "source", batchAt(0, 2, "a")),
		target: withBatches(t, "target", batchAt(0, 2, "a"), batchAt(1, 4, "b")),
	}
	p := pairOf(t, m, 1, 2)

	refused := &read{log: &p.from, offset: 2, lastEpoch: 4, err: errDiverged}
	(&lane{mirror: m}).fetchWithoutEpoch(t.Context(), p, refused)
	if !errors.Is(refused.err, errDiverged) {
		t.Errorf("expected the refusal to stand, found %v", refused.err)
	}
}
