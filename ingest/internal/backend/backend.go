// Package backend is what Kafka's handlers share: the interfaces to the cluster's metadata,
// the replicas and the object store, and the way from a topic's name to the replica that
// serves a partition.
package backend

import (
	"context"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/shard"
)

// Cluster is the part of ingest.View that finds partitions and brokers.
type Cluster interface {
	Self() metadata.BrokerID
	Brokers() []metadata.Broker
	SendsTo(reader metadata.BrokerID) bool
	TopicByName(name string) (*metadata.Topic, bool)
	TopicByID(id metadata.TopicID) (*metadata.Topic, bool)
	Shard(id metadata.ShardID) (metadata.Shard, bool)
	Leader(id metadata.ShardID) (metadata.BrokerID, uint64, bool)
	EpochMayFall(t *metadata.Topic, partition int32) bool
	InSync(id metadata.ShardID) []metadata.BrokerID
	Changed() <-chan struct{}
}

// Replicas finds this broker's replica of a shard.
type Replicas interface {
	Replica(id metadata.ShardID) (Replica, bool)
}

// Replica is one shard replica on this broker; shard.Runner and its state machine.
type Replica interface {
	// Propose refuses with shard.ErrBusy when its queue is full, else with an error
	// that will not go away by waiting a little.
	shard.Proposer
	// Failed is why the replica is out of service (shard.ErrStopped), or nil.
	Failed() error
	Leadership() shard.Leadership
	// Subscribe calls fn, which must not block, at each change of Leadership until cancel.
	Subscribe(fn func(shard.Leadership)) (cancel func())
	// Copies is on how many replicas, at least, a record is that is acknowledged now.
	Copies() int
	// ReadIndex calls done once this replica is confirmed to lead and has
	// applied everything that was acknowledged before the call.
	ReadIndex(done func(error))
	State() *partition.Set
	// Follows tells whether another replica keeps up with this one, as far as
	// this one knows; false unless it leads.
	Follows(r metadata.ReplicaID) bool
	Payload(index, term uint64) (shard.PayloadView, error)
}

// Cold reads what is in the object store.
type Cold interface {
	Read(ctx context.Context, r index.ReadRequest) (*index.Data, error)
	Ready(p index.Partition, offset int64) bool
	OffsetForTime(ctx context.Context, p index.Partition, from, ts int64) (index.Found, bool, error)
	MaxTimestamp(ctx context.Context, p index.Partition, from int64) (index.Found, bool, error)
	EpochEnd(ctx context.Context, p index.Partition, epoch int32) (found int32, end int64, ok bool, err error)
}
