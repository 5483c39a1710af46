package broker

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A manual assignment chooses the leaders; the replicas are those of their shards.
func TestAssignmentsChooseLeaders(t *testing.T) {
	t.Parallel()
	brokers := startBrokers(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(brokers[0].KafkaAddr()), kgo.MetadataMinAge(10*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for _, b := range brokers {
		until(t, b.Ready)
	}
	created, err := (&kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{{
		Topic: "placed", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{
			{Partition: 2, Replicas: []int32{1}}, {Partition: 0, Replicas: []int32{3}}, {Partition: 1, Replicas: []int32{3}},
		},
	}}}).RequestWith(ctx, cl)
	if err != nil || created.Topics[0].ErrorCode != 0 {
		t.Fatalf("%+v, %v", created, err)
	}
	grown, err := (&kmsg.CreatePartitionsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreatePartitionsRequestTopic{{
		Topic: "placed", Count: 4, Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: []int32{3, 2, 1}}},
	}}}).RequestWith(ctx, cl)
	if err != nil || grown.Topics[0].ErrorCode != 0 {
		t.Fatalf("%+v, %v", grown, err)
	}
	until(t, func() error {
		topics, err := kadm.NewClient(cl).ListTopics(ctx, "placed")
		var preferred []int32
		for _, p := range topics["placed"].Partitions.Sorted() {
			preferred = append(preferred, p.Replicas[:min(1, len(p.Replicas))]...)
		}
		if !slices.Equal(preferred, []int32{3, 3, 1, 3}) {
			return fmt.Errorf("the preferred leaders are %v: %w", preferred, err)
		}
		return nil
	})
}
