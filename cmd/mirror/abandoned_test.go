package mirror

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/batch"
)

// abortingFrom is a target whose partition counts the transaction that begins at an offset as aborted.
func abortingFrom(t *testing.T, first int64) *cluster {
	return faked(t, "target", kmsg.Fetch, func(req kmsg.Request) kmsg.Response {
		fetch := req.(*kmsg.FetchRequest)

		p := kmsg.NewFetchResponseTopicPartition()
		p.RecordBatches = batchAt(14, 0, "last")
		if fetch.IsolationLevel == readCommitted {
			p.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{{ProducerID: 7, FirstOffset: first}}
		}
		asked := fetch.Topics[0]
		return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Topic: asked.Topic, TopicID: asked.TopicID, Partitions: []kmsg.FetchResponseTopicPartition{p}}}}
	})
}

// A restore of the target aborts what is open there. The source may still commit that.
func TestATransactionIsOpenWhileTheSourceHasItOpen(t *testing.T) {
	trimmed := &pair{from: log{topic: "t", start: 5, end: 15}, to: log{topic: "t", end: 15}, stable: 15, stableInSource: 5}
	if err := trimmed.findOpen(t.Context(), abortingFrom(t, 5)); err != nil || !trimmed.open {
		t.Errorf("with the source's log beginning amid the transaction: expected it to be open, found %v and %v", trimmed.open, err)
	}

	for name, c := range map[string]struct {
		here, there, abortedHere int64
		open, refused            bool
	}{
		"ended in both":                 {15, 15, 5, false, false},
		"open in both":                  {5, 5, 2, true, false},
		"its marker is not copied":      {5, 15, 2, true, false},
		"aborted by a restore":          {15, 5, 5, true, true},
		"a later one is open here":      {10, 5, 5, true, true},
		"its records were never copied": {15, 5, 2, true, false},
	} {
		p := &pair{from: log{topic: "t", end: 15}, to: log{topic: "t", end: 15}, stable: c.here, stableInSource: c.there}

		err := p.findOpen(t.Context(), abortingFrom(t, c.abortedHere))
		if p.open != c.open || (err != nil) != c.refused || err != nil && !lasts(err) {
			t.Errorf("%s: expected open = %v and refused = %v, found %v and %v", name, c.open, c.refused, p.open, err)
		}
	}
}

// A planned promotion leaves a copied transaction open. Only the mirror can bring its marker, and it needs the last batch for that.
func TestTheLastBatchOfAPromotedCopyIsReadBehindAnOpenTransaction(t *testing.T) {
	builder := batch.NewBuilder(batch.BuilderOptions{BaseOffset: 2, Transactional: true, Control: true, Producer: &batch.Producer{ID: 8, Sequence: -1}})
	commit := builder.Add(1, []byte{0, 0, 0, 1}, make([]byte, 6)).Build()

	target := faked(t, "target", kmsg.Fetch, func(req kmsg.Request) kmsg.Response {
		fetch := req.(*kmsg.FetchRequest)

		p := kmsg.NewFetchResponseTopicPartition()
		if fetch.IsolationLevel != readCommitted {
			p.RecordBatches = commit
		}
		asked := fetch.Topics[0]
		return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Topic: asked.Topic, TopicID: asked.TopicID, Partitions: []kmsg.FetchResponseTopicPartition{p}}}}
	})

	promoted := copyOf(&kadm.TopicDetail{Topic: "t", Partitions: kadm.PartitionDetails{0: {LeaderEpoch: 5 * epochRoom}}}, 0)
	promoted.end = 3

	last := &read{log: &promoted, offset: 2, lastEpoch: -1}
	if target.fetch(t.Context(), last); last.err != nil || len(last.batches) != 1 {
		t.Errorf("expected the marker, found %d batches and %v", len(last.batches), last.err)
	}
}
