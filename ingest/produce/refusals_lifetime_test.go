package produce

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/wal/batch"
)

// Its client would give up the next batch too, with which nothing is wrong.
func TestAFinalErrorIsNotPassedOnToTheNextBatch(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1))
	row := s.Cluster.AddTopic("small", 1, map[string]string{"max.message.bytes": "1024"})
	w := dialAs(t, s.Addr, "apache-kafka-java")
	write := func(sequence int32, value string) error {
		b := batch.NewBuilder(batch.BuilderOptions{Producer: &batch.Producer{ID: 9, Sequence: sequence}})
		b.Add(time.Now().UnixMilli(), nil, []byte(value))
		return kerr.ErrorForCode(produced(w, produceRequest(9, row, 0, -1, b.Build())).ErrorCode)
	}

	if err := write(0, strings.Repeat("v", 2048)); !errors.Is(err, kerr.MessageTooLarge) {
		t.Fatalf("expected MESSAGE_TOO_LARGE, found %v", err)
	}
	if err := write(1, "v"); !kerr.IsRetriable(err) {
		t.Fatalf("expected a retriable error for the gap, found %v", err)
	}
	if err := write(1, "v"); err != nil {
		t.Errorf("expected the retry to be written, found %v", err)
	}
}

// The partition would call batch 2 out of order, after which librdkafka writes again under a new epoch.
func TestARefusalOutlastsTheRetryOfAnEarlierBatch(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1))
	row := s.Cluster.AddTopic("strict", 1, map[string]string{"min.insync.replicas": "3"})
	w := dial(t, s.Addr)

	for i, step := range []struct {
		outOfSync int32
		sequence  int32
		expected  *kerr.Error
	}{
		{0, 0, nil},
		{1, 1, kerr.NotEnoughReplicas},
		{0, 0, nil},
		{0, 2, kerr.NotEnoughReplicas},
		{0, 1, nil},
		{0, 2, nil},
	} {
		s.Cluster.Replicas[1].OutOfSync.Store(step.outOfSync)
		if _, err := writeSequence(w, row, 0, step.sequence, 60_000); err != step.expected {
			t.Fatalf("step %d, sequence %d: expected %v, found %v", i, step.sequence, step.expected, err)
		}
	}
}

// Else a client that has given up the refused batch would retry the next one for ever.
func TestARefusalAgesWhileTheNextBatchIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := partition.NewSet(partition.Options{Shard: 1})
		refused, next := sequence{}, sequence{number: 1, last: 1}

		var r refusals
		r.note(refused, kerr.NotEnoughReplicas)
		for age := time.Second; age <= refusalAge; age += time.Second {
			<-time.After(time.Second)

			err := r.check(next, state, partition.Key{})
			if closes := age == refusalAge; err == nil || errors.Is(err, errNotSentAgain) != closes {
				t.Fatalf("after %v: expected a refusal (closing the connection: %v), found %v", age, closes, err)
			}
			r.note(next, err)
		}
	})
}
