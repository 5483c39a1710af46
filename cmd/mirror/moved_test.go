package mirror

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/batch"
)

// Another application's group must not stop a cut-over, nor pass for one that has no offsets.
func TestAGroupThatIsDeniedIsNotAmongTheMovedOnes(t *testing.T) {
	source := faked(t, "source", kmsg.ListGroups, func(kmsg.Request) kmsg.Response {
		return &kmsg.ListGroupsResponse{Groups: []kmsg.ListGroupsResponseGroup{{Group: "ours"}, {Group: "denied"}, {Group: "failing"}}}
	})
	refusals := map[string]*kerr.Error{"denied": kerr.GroupAuthorizationFailed, "failing": kerr.UnknownServerError}
	m := &mirror{source: source, target: answeringOffsets(t, func(group string) *kerr.Error { return refusals[group] })}
	must(t, m.Groups.Set(".*"))

	s := &survey{}
	groups := m.movedGroups(t.Context(), s)
	if len(groups) != 1 || groups[0].name != "ours" {
		t.Errorf(`expected only the group "ours", found %v`, groups)
	}
	if found := s.first(); len(found) != 1 || !strings.Contains(found[0].Error(), `group "failing"`) {
		t.Errorf(`expected trouble only with the group "failing", found %v`, found)
	}
}

// A copy without records shows no transaction that a restore of the source may have aborted.
func TestOnlyACopyWithRecordsIsRefusedAfterARestore(t *testing.T) {
	for name, c := range map[string]struct {
		start, end int64
		epoch      int32
		refused    bool
	}{
		"never written":  {0, 0, 1_000_000, false},
		"all deleted":    {7, 7, 1_000_000, false},
		"one record":     {6, 7, 1_000_000, true},
		"the last epoch": {6, 7, epochRoom - 1, false},
	} {
		s := &survey{pairs: []*pair{{from: log{epoch: c.epoch}, to: log{start: c.start, end: c.end}, lastCopiedEpoch: epochRoom - 1}}}
		s.checkEpochs()

		if found := s.first(); slices.ContainsFunc(found, lasts) != c.refused {
			t.Errorf("%s: expected refused = %v, found %v", name, c.refused, found)
		}
	}
}

// serving is a cluster whose partition t/0 has the batches given.
func serving(t *testing.T, batches ...batch.Batch) *cluster {
	return faked(t, "any", kmsg.Fetch, func(req kmsg.Request) kmsg.Response {
		asked := req.(*kmsg.FetchRequest).Topics[0]

		p := kmsg.NewFetchResponseTopicPartition()
		p.RecordBatches = slices.Concat(batches...)
		return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Topic: asked.Topic, TopicID: asked.TopicID, Partitions: []kmsg.FetchResponseTopicPartition{p}}}}
	})
}

func TestAnOffsetThatTheSourceHasCompactedIsNotDisplaced(t *testing.T) {
	marker := func(offset int64) batch.Batch { return abortMarker(kadm.DescribedProducer{}, offset, 0) }
	target := serving(t, batchAt(0, 0, "copied"), marker(1), marker(2))

	for name, c := range map[string]struct {
		source    []batch.Batch
		displaced int64
	}{
		"the same markers":       {[]batch.Batch{marker(1), marker(2)}, -1},
		"nothing is left":        {[]batch.Batch{batchAt(3, 0, "later")}, -1},
		"a record behind a gap":  {[]batch.Batch{batchAt(2, 0, "lost")}, 2},
		"a record before a gap":  {[]batch.Batch{batchAt(1, 0, "lost"), batchAt(3, 0, "later")}, 1},
		"a record at each place": {[]batch.Batch{batchAt(1, 0, "lost", "lost")}, 1},
	} {
		p := &movedPair{from: log{topic: "t", end: 4}, to: log{topic: "t", end: 3}}

		if found, err := p.findDisplaced(t.Context(), serving(t, c.source...), target); err != nil || found != c.displaced {
			t.Errorf("%s: expected offset %d, found %d and %v", name, c.displaced, found, err)
		}
	}
}

// Records that `restore --topic` has published again do not count as copied, so the copy seems empty.
func TestOnlyAnEmptyCopyMayHaveBeenRestored(t *testing.T) {
	records := serving(t, batchAt(0, 0, "a", "b"))

	for end, mayBeRestored := range map[int64]bool{0: true, 1: false} {
		p := &movedPair{from: log{topic: "t", end: 2}, to: log{topic: "t", end: end}}

		err := p.check(t.Context(), records, records)
		if !lasts(err) || strings.Contains(err.Error(), "restore --topic") != mayBeRestored {
			t.Errorf("a copy that ends at %d: expected a refusal, and a hint = %v, found %v", end, mayBeRestored, err)
		}
	}
}
