package backend

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/acl"
	"thermocline/ingest/fetch/offsetlog"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/wal/shard"
)

// Partitions finds topics in the cluster's metadata, and their partitions in this broker's
// replicas and in the object store.
type Partitions struct {
	Cluster  Cluster
	Replicas Replicas
	Cold     Cold
	// Offsets fills __consumer_offsets; it may be nil.
	Offsets *offsetlog.Log
	// WhyClosed is what Closed calls; it may be nil.
	WhyClosed func() error
	// Stopping is set shortly before the broker hangs up on its clients.
	Stopping atomic.Bool

	traffic traffic
}

// Closed says why the cluster takes no writes, or returns nil while it does. Clients try again, and
// ask for leaders, so they go on at the site that takes this one's place.
func Closed(s *Partitions) error {
	if s.WhyClosed == nil {
		return nil
	}
	if why := s.WhyClosed(); why != nil {
		return kafkaerr.New(kerr.NotLeaderForPartition, why.Error())
	}
	return nil
}

// Target is a located partition. Replica is nil if this broker has none of its shard.
type Target struct {
	Topic   *metadata.Topic
	Key     partition.Key
	Shard   metadata.ShardID
	Replica Replica
}

// Topic finds a topic by its id if byID is set, and else by its name.
func (s *Partitions) Topic(name string, id metadata.TopicID, byID bool) (*metadata.Topic, error) {
	if byID {
		if topic, ok := s.Cluster.TopicByID(id); ok {
			return topic, nil
		}
		return nil, kerr.UnknownTopicID
	}

	if topic, ok := s.Cluster.TopicByName(name); ok {
		return topic, nil
	}
	return nil, kerr.UnknownTopicOrPartition
}

// TopicFor is Topic for a client that needs the right op on it. Without that right the client
// does not learn whether a name exists. An id cannot be guessed, so it needs no such care.
func (s *Partitions) TopicFor(r *wire.Request, op acl.Operation, name string, id metadata.TopicID, byID bool) (*metadata.Topic, error) {
	topic, err := s.Topic(name, id, byID)
	if err == nil {
		name = topic.Name
	}

	if (err == nil || !byID) && !r.May(op, acl.Topic(name)) {
		return nil, kerr.TopicAuthorizationFailed
	}
	return topic, err
}

// NotInternal refuses changes of the topic that stands for the coordinators' state.
func NotInternal(topic *metadata.Topic) error {
	if metadata.ReservedTopic(topic.Name) {
		return kafkaerr.New(kerr.InvalidTopicException, fmt.Sprintf("topic %q is internal: only brokers change it", topic.Name))
	}
	return nil
}

// TargetOf returns a partition's key and shard, without a replica.
func TargetOf(topic *metadata.Topic, p int32) (Target, error) {
	if p < 0 || int(p) >= len(topic.Shards) {
		return Target{}, kerr.UnknownTopicOrPartition
	}
	return Target{Topic: topic, Key: partition.Key{Topic: topic.ID, Partition: p}, Shard: topic.Shards[p]}, nil
}

// Locate finds this broker's replica of a partition, or returns NOT_LEADER_OR_FOLLOWER.
func (s *Partitions) Locate(topic *metadata.Topic, p int32) (Target, error) {
	t, err := TargetOf(topic, p)
	if err != nil {
		return t, err
	}

	replica, ok := s.Replicas.Replica(t.Shard)
	if !ok {
		return t, kerr.NotLeaderForPartition
	}
	t.Replica = replica
	return t, nil
}

// LocateLeader is Locate for a partition that must be led by this broker.
func (s *Partitions) LocateLeader(topic *metadata.Topic, p int32) (Target, error) {
	t, err := s.Locate(topic, p)
	if err != nil {
		return t, err
	}
	return t, t.Leads()
}

// Leads returns NOT_LEADER_OR_FOLLOWER unless the replica leads and takes requests. If the
// replica has failed, the error says why: when no other broker takes over, the client's log
// is where an operator looks first.
func (t *Target) Leads() error {
	if t.Replica.Leadership().Ready {
		return nil
	}
	if err := t.Replica.Failed(); err != nil {
		return err
	}
	return kerr.NotLeaderForPartition
}

// Missing returns why the replica's state does not have the partition.
func (t *Target) Missing() error {
	if partition.MovesOf(t.Replica.State()).Moving(t.Key) {
		return partition.ErrMoving
	}
	return kerr.UnknownTopicOrPartition
}

// ConfirmLeader waits until a quorum has confirmed that the replica leads.
func ConfirmLeader(ctx context.Context, r Replica) error {
	ctx, cancel := context.WithTimeout(ctx, confirmWait)
	defer cancel()
	return shard.Confirm(ctx, r.ReadIndex)
}

// ConfirmLeaders is ConfirmLeader for several shards at once.
func ConfirmLeaders(ctx context.Context, replicas map[metadata.ShardID]Replica) map[metadata.ShardID]error {
	ctx, cancel := context.WithTimeout(ctx, confirmWait)
	defer cancel()

	pending := make(map[metadata.ShardID]chan error, len(replicas))
	for id, r := range replicas {
		done := make(chan error, 1)
		pending[id] = done
		r.ReadIndex(func(err error) { done <- err })
	}

	out := make(map[metadata.ShardID]error, len(replicas))
	for id, done := range pending {
		select {
		case out[id] = <-done:
		case <-ctx.Done():
			out[id] = ctx.Err()
		}
	}
	return out
}

// CheckEpoch compares the leader epoch that a client has sent with the partition's.
func CheckEpoch(sent int32, v *partition.View) error {
	switch {
	case sent < 0 || sent == v.Epoch:
		return nil
	case sent < v.Epoch:
		return kerr.FencedLeaderEpoch
	}
	return kerr.UnknownLeaderEpoch
}
