package ingest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// partitions finds topics and their partitions, and has the whole view of the cluster.
// Handlers embed it.
type partitions struct {
	*backend.Partitions
	cluster View
	// hungUp, if set, tells whether the connection to a replica's broker has ended within a time.
	hungUp func(replica uint64, within time.Duration) bool
	// stillLeads, if set, tells whether a broker has just confirmed that it leads a shard. It does not block.
	stillLeads func(metadata.ReplicaID, metadata.ShardID) bool
}

// shardOf finds the shard of a partition that an administrator names.
// Its errors do not repeat the name, which a response would then have once for each partition.
func (s *partitions) shardOf(topic string, p int32) (metadata.ShardID, error) {
	row, ok := s.cluster.TopicByName(topic)
	if !ok {
		return 0, refuse(kerr.UnknownTopicOrPartition, "the topic does not exist")
	}
	if p < 0 || int(p) >= len(row.Shards) {
		return 0, refuse(kerr.UnknownTopicOrPartition, fmt.Sprintf("the topic has no partition %d", p))
	}
	return row.Shards[p], nil
}

// controller names a live broker: every one of them takes admin requests.
func (s *partitions) controller(listener string) int32 {
	c := s.cluster.Controller()
	if _, ok := s.Broker(int32(c), listener); ok {
		return int32(c)
	}
	return int32(s.cluster.Self())
}

func (s *partitions) sortedTopics() []*metadata.Topic {
	topics := slices.Clone(s.cluster.Topics())
	slices.SortFunc(topics, func(a, b *metadata.Topic) int { return strings.Compare(a.Name, b.Name) })
	return topics
}

// knownShards lists the shards; they are numbered from 1 without gaps.
func (s *partitions) knownShards() []metadata.ShardID {
	var ids []metadata.ShardID
	for id := metadata.ShardID(1); ; id++ {
		if _, ok := s.cluster.Shard(id); !ok {
			return ids
		}
		ids = append(ids, id)
	}
}

// leaderView finds a partition that this broker leads, checks the client's
// idea of its epoch, and takes a view.
func (s *partitions) leaderView(ctx context.Context, topic string, p, epoch int32, wait *backend.Wait) (backend.Target, partition.View, error) {
	row, err := s.Topic(topic, [16]byte{}, false)
	if err != nil {
		return backend.Target{}, partition.View{}, err
	}
	t, err := s.LocateLeader(row, p)
	if err != nil {
		return t, partition.View{}, err
	}
	v, err := s.AwaitView(ctx, &t, wait)
	if err == nil {
		err = backend.CheckEpoch(epoch, &v)
	}
	return t, v, err
}
