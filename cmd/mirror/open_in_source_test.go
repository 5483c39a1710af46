package mirror

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestASurveyFindsWhereTheSourcesOpenTransactionBegins(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)

	producer := connect(t, addressOf(s.source), kgo.TransactionalID("open")).raw
	must(t, producer.BeginTransaction())
	must(t, producer.ProduceSync(s.ctx, &kgo.Record{Topic: s.first}).FirstErr())

	var found survey
	must(t, s.mirror(s.first).look(s.ctx, &found))
	if len(found.pairs) != 1 {
		t.Fatalf("expected one partition, found %d and %v", len(found.pairs), found.list)
	}
	if p := found.pairs[0]; p.stableInSource != copiedEnd || p.from.end != copiedEnd+1 {
		t.Errorf("expected the offsets %d and %d, found %d and %d", copiedEnd, copiedEnd+1, p.stableInSource, p.from.end)
	}
}

func TestACopyThatCannotBeReadDoesNotPassForOneWithoutAnAbort(t *testing.T) {
	target := faked(t, "target", kmsg.Fetch, func(req kmsg.Request) kmsg.Response {
		asked := req.(*kmsg.FetchRequest).Topics[0]

		p := kmsg.NewFetchResponseTopicPartition()
		p.ErrorCode = kerr.KafkaStorageError.Code
		return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Topic: asked.Topic, TopicID: asked.TopicID, Partitions: []kmsg.FetchResponseTopicPartition{p}}}}
	})

	p := &pair{from: log{topic: "t", end: 15}, to: log{topic: "t", end: 15}, stable: 15, stableInSource: 5}
	if err := p.findOpen(t.Context(), target); err == nil || lasts(err) {
		t.Errorf("expected a failure that a later round overcomes, found %v", err)
	}
}
