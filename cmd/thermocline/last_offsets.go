package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/cli"
	"thermocline/cmd/internal/skip"
	"thermocline/wal/sleep"
)

// lastOffsetsOf finds where the last count offsets of each partition begin, without those that were skipped after a loss.
func lastOffsetsOf(ctx context.Context, cl *kgo.Client, topic string, count int64, starts, ends kadm.ListedOffsets) (map[int32]int64, error) {
	first := map[int32]int64{}
	for id, end := range ends[topic] {
		var err error
		first[id], err = skip.Back(starts[topic][id].Offset, end.Offset, count, func(offset int64) ([]byte, error) {
			return firstBatch(ctx, cl, topic, id, offset)
		})
		if err != nil {
			return nil, fmt.Errorf("%s/%d: looking for its last %d offsets: %w", cli.Shown(topic), id, count, cli.Refused(err, ""))
		}
	}
	return first, nil
}

// firstBatch fetches what begins at an offset, and asks again while leaders are changing. It returns
// nothing to one who may not read the topic, or if the log has gone beyond the offset.
func firstBatch(ctx context.Context, cl *kgo.Client, topic string, partition int32, offset int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()

	for {
		batches, err := fetchFromLeader(ctx, cl, topic, partition, offset, 1)
		if errors.Is(err, kerr.TopicAuthorizationFailed) || errors.Is(err, kerr.OffsetOutOfRange) {
			return nil, nil
		}
		if err == nil || !leaderMoving(err) || !sleep.For(ctx, troublePause) {
			return batches, err
		}
	}
}

// fetchFromLeader returns one response's batches: about maxBytes, and at least one if there is any.
func fetchFromLeader(ctx context.Context, cl *kgo.Client, topic string, partition int32, offset int64, maxBytes int32) ([]byte, error) {
	topics, err := kadm.NewClient(cl).ListTopics(ctx, topic)
	if err != nil {
		return nil, err
	}
	leader, known := topics[topic].Partitions[partition]
	if !known || leader.Leader < 0 {
		return nil, kerr.LeaderNotAvailable
	}

	wanted := kmsg.NewFetchRequestTopicPartition()
	wanted.Partition, wanted.FetchOffset, wanted.PartitionMaxBytes = partition, offset, maxBytes
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = 5000, 1, maxBytes
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: topics[topic].ID, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}

	resp, err := req.RequestWith(ctx, cl.Broker(int(leader.Leader)))
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 { // throttled
		return nil, kerr.RequestTimedOut
	}

	got := resp.Topics[0].Partitions[0]
	return got.RecordBatches, kerr.ErrorForCode(got.ErrorCode)
}
