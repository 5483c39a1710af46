package broker

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	metadatamemory "thermocline/metadata/memory"
)

// Flink commits a transaction only after the checkpoint that counts it as written, and never writes its records again.
func TestOpenTransactionsGoOnAfterAPlannedPromotion(t *testing.T) {
	t.Parallel()
	const partitions = 3
	ctx, s := t.Context(), startFirstSite(t, 1)

	var bootstrap atomic.Value
	bootstrap.Store(s.brokers[0].KafkaAddr())
	byName := kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		if address == s.brokers[0].KafkaAddr() {
			address = bootstrap.Load().(string)
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	})

	_, err := kadm.NewClient(client(t, s.brokers[0].KafkaAddr())).CreateTopic(ctx, partitions, -1, nil, "t")
	s.must(err)

	write := func(cl *kgo.Client, value string) {
		for n := range int32(partitions) {
			s.must(cl.ProduceSync(ctx, &kgo.Record{Topic: "t", Partition: n, Value: []byte(value)}).FirstErr())
		}
	}

	producers := map[string]*kgo.Client{}
	for _, id := range []string{"aborted", "committed"} {
		producers[id] = client(t, s.brokers[0].KafkaAddr(), byName,
			kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		s.must(producers[id].BeginTransaction())
		write(producers[id], id)
	}

	_, _, err = s.promotion(func() error { return nil }).Planned(ctx, time.Minute)
	s.must(err)

	promoted, _ := together(t, metadatamemory.New(), s.copied)
	bootstrap.Store(promoted[0].KafkaAddr())
	s.must(s.brokers[0].Close())

	s.must(producers["aborted"].EndTransaction(ctx, kgo.TryAbort))
	s.must(producers["committed"].EndTransaction(ctx, kgo.TryCommit))

	s.must(producers["aborted"].BeginTransaction())
	write(producers["aborted"], "next")
	s.must(producers["aborted"].EndTransaction(ctx, kgo.TryCommit))

	consumer := client(t, promoted[0].KafkaAddr(), kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	found := map[string]int{}
	for found["next"] < partitions {
		fetches := consumer.PollFetches(ctx)
		s.must(fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { found[string(r.Value)]++ })
	}

	if found["committed"] != partitions || found["aborted"] != 0 {
		t.Errorf("expected %d committed records and no aborted one, found %v", partitions, found)
	}
}
