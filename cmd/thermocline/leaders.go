package main

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/fetch"
)

// topicLeaders is what a fetch without a consumer must know of a topic.
type topicLeaders struct {
	client *kgo.Client
	name   string
	id     [16]byte
	// leaders has a broker's id for each partition that has a leader.
	leaders map[int32]int32
	// committed asks for the aborted transactions too, and for nothing of open ones.
	committed bool
}

// lookUpLeaders asks the cluster. The response lists every partition, so callers keep it until a fetch fails.
func lookUpLeaders(ctx context.Context, client *kgo.Client, topic string) (*topicLeaders, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}

	t := &topicLeaders{client: client, name: topic, leaders: map[int32]int32{}}
	for _, listed := range resp.Topics {
		t.id = listed.TopicID
		for _, p := range listed.Partitions {
			if p.Leader >= 0 {
				t.leaders[p.Partition] = p.Leader
			}
		}
	}
	return t, nil
}

// fetch sends one request for partitions that have the same leader. The first partition with records
// gets at least one batch, however large that is.
func (t *topicLeaders) fetch(ctx context.Context, maxBytes int32, wanted ...kmsg.FetchRequestTopicPartition) ([]kmsg.FetchResponseTopicPartition, error) {
	got, err := t.fetchTopics(ctx, wanted[0].Partition, maxBytes, []kmsg.FetchRequestTopic{{Topic: t.name, TopicID: t.id, Partitions: wanted}})
	if err != nil {
		return nil, err
	}
	return got[0].Partitions, nil
}

// fetchTopics sends a request for any topics to the leader of one of this topic's partitions.
func (t *topicLeaders) fetchTopics(ctx context.Context, partition, maxBytes int32, topics []kmsg.FetchRequestTopic) ([]kmsg.FetchResponseTopic, error) {
	leader, ok := t.leaders[partition]
	if !ok {
		return nil, kerr.LeaderNotAvailable
	}

	req := kmsg.NewPtrFetchRequest()
	fetch.MarkProbe(req)
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = 5000, 1, maxBytes
	if t.committed {
		req.IsolationLevel = 1
	}
	req.Topics = topics

	resp, err := req.RequestWith(ctx, t.client.Broker(int(leader)))
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 { // throttled
		return nil, kerr.RequestTimedOut
	}
	return resp.Topics, nil
}

// fetchFrom is one partition's part of a fetch.
func fetchFrom(partition int32, offset int64, maxBytes int32) kmsg.FetchRequestTopicPartition {
	wanted := kmsg.NewFetchRequestTopicPartition()
	wanted.Partition, wanted.FetchOffset, wanted.PartitionMaxBytes = partition, offset, maxBytes
	return wanted
}

// leaderFetcher fetches single partitions of any topic, for several goroutines.
type leaderFetcher struct {
	client *kgo.Client
	// committed is that of its topicLeaders.
	committed bool

	mu     sync.Mutex // guards topics, and is held during a look-up so that others wait for its result
	topics map[string]*topicLeaders
}

func newLeaderFetcher(client *kgo.Client) *leaderFetcher {
	return &leaderFetcher{client: client, topics: map[string]*topicLeaders{}}
}

// fetch returns one response's batches: about maxBytes, and at least one if there is any.
func (f *leaderFetcher) fetch(ctx context.Context, topic string, partition int32, offset int64, maxBytes int32) ([]byte, error) {
	got, err := f.fetchPartition(ctx, topic, fetchFrom(partition, offset, maxBytes))
	if err != nil {
		return nil, err
	}
	return got.RecordBatches, nil
}

func (f *leaderFetcher) fetchPartition(ctx context.Context, topic string, wanted kmsg.FetchRequestTopicPartition) (*kmsg.FetchResponseTopicPartition, error) {
	leaders, err := f.leadersOf(ctx, topic)
	if err != nil {
		return nil, err
	}

	got, err := leaders.fetch(ctx, wanted.PartitionMaxBytes, wanted)
	if err == nil {
		err = kerr.ErrorForCode(got[0].ErrorCode)
	}
	if err == nil {
		return &got[0], nil
	}

	// The leader may have changed, so the next fetch looks it up again.
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.topics, topic)
	return nil, err
}

func (f *leaderFetcher) leadersOf(ctx context.Context, topic string) (*topicLeaders, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if known := f.topics[topic]; known != nil {
		return known, nil
	}

	found, err := lookUpLeaders(ctx, f.client, topic)
	if err != nil {
		return nil, err
	}
	found.committed, f.topics[topic] = f.committed, found
	return found, nil
}
