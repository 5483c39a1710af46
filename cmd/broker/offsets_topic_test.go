package broker

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/metadata"
)

// __consumer_offsets is what tools and consoles expect: listed as internal, with
// the coordinators as leaders, empty for who reads it, and closed to who writes.
func TestOffsetsTopicIsListedAndClosed(t *testing.T) {
	t.Parallel()
	brokers := startBrokers(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(brokers[0].KafkaAddr()), kgo.ConsumeTopics(metadata.OffsetsTopic), kgo.FetchMaxWait(100*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	adm := kadm.NewClient(cl)
	until(t, func() error {
		all, err := adm.ListTopicsWithInternal(ctx)
		if err != nil {
			return err
		}
		topic, ok := all[metadata.OffsetsTopic]
		if !ok || !topic.IsInternal || len(topic.Partitions) != metadata.CoordinatorSlots {
			return fmt.Errorf("listed %v, internal %v, %d partitions", ok, topic.IsInternal, len(topic.Partitions))
		}
		for slot, shard := range brokers[0].view.CoordinatorSlots() {
			if h, _ := brokers[0].view.Cluster().Leader(shard); int32(h.Broker) != topic.Partitions[int32(slot)].Leader {
				return fmt.Errorf("partition %d is led by %d, its coordinator is %d", slot, topic.Partitions[int32(slot)].Leader, h.Broker)
			}
		}
		ends, err := adm.ListEndOffsets(ctx, metadata.OffsetsTopic)
		if err != nil || ends.Error() != nil || len(ends[metadata.OffsetsTopic]) != metadata.CoordinatorSlots {
			return fmt.Errorf("%d ends: %w, %w", len(ends[metadata.OffsetsTopic]), err, ends.Error())
		}
		return nil
	})
	if ordinary, err := adm.ListTopics(ctx); err != nil || len(ordinary) != 0 {
		t.Errorf("expected no topics but internal ones, found %v, %v", ordinary.Names(), err)
	}
	short, stop := context.WithTimeout(ctx, 500*time.Millisecond)
	defer stop()
	for short.Err() == nil {
		f := cl.PollFetches(short)
		f.EachError(func(_ string, p int32, err error) {
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("reading partition %d: %v", p, err)
			}
		})
		if n := f.NumRecords(); n != 0 {
			t.Errorf("%d records in a topic that is empty", n)
		}
	}
	if err := cl.ProduceSync(ctx, &kgo.Record{Topic: metadata.OffsetsTopic, Value: []byte("x")}).FirstErr(); !errors.Is(err, kerr.InvalidTopicException) {
		t.Errorf("produce: expected a refusal, found %v", err)
	}
	if r, err := adm.DeleteTopic(ctx, metadata.OffsetsTopic); !errors.Is(err, kerr.InvalidTopicException) {
		t.Errorf("delete: expected a refusal, found %v, %v", r, err)
	}
	grown, err := adm.CreatePartitions(ctx, 1, metadata.OffsetsTopic)
	if err != nil || !errors.Is(grown[metadata.OffsetsTopic].Err, kerr.InvalidTopicException) {
		t.Errorf("more partitions: expected a refusal, found %v, %v", grown, err)
	}
}
