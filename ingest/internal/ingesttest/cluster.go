// Package ingesttest has what the tests of Kafka's handlers share: a cluster, replicas and an
// object store in memory, a server on loopback, and builders of requests.
package ingesttest

import (
	"sync"
	"testing"

	"github.com/google/uuid"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// Term is the term of every shard's leader, until a test changes it.
const Term = 7

// Cluster is a backend.Cluster and backend.Replicas in memory. The server under test is broker 1.
// Tests change its fields under Mu, or before the first request.
type Cluster struct {
	Mu       sync.Mutex
	Live     []metadata.Broker
	Listed   int // how often Brokers was called
	Shards   []metadata.Shard
	Replicas map[metadata.ShardID]*Replica
	Leaders  map[metadata.ShardID]metadata.BrokerID
	Rows     map[metadata.TopicID]*metadata.Topic
	Revision int64
	// HoldBack leaves new partitions out of their shards' state until Settle.
	HoldBack bool
	held     []func()
	// Disconnected has the readers that consumers may not be sent to.
	Disconnected map[metadata.BrokerID]bool
	// Hidden is the name of a topic that TopicByName does not know yet.
	Hidden string
	// Changes is what Changed returns.
	Changes chan struct{}
}

// NewCluster returns a cluster with one broker for each rack, or one without a rack. Every broker
// has a replica of every shard.
func NewCluster(shards int, racks ...string) *Cluster {
	if len(racks) == 0 {
		racks = []string{""}
	}

	c := &Cluster{
		Replicas: map[metadata.ShardID]*Replica{},
		Leaders:  map[metadata.ShardID]metadata.BrokerID{},
		Rows:     map[metadata.TopicID]*metadata.Topic{},
		Changes:  make(chan struct{}),
	}

	var members []metadata.Replica
	for i, rack := range racks {
		c.Live = append(c.Live, metadata.Broker{
			ID:        metadata.BrokerID(i + 1),
			Replica:   metadata.ReplicaID(i + 100),
			Rack:      rack,
			KafkaHost: "127.0.0.1",
			KafkaPort: int32(9092 + i),
		})
		members = append(members, metadata.Replica{ID: metadata.ReplicaID(i + 100), Broker: metadata.BrokerID(i + 1)})
	}

	for i := range shards {
		id := metadata.ShardID(i + 1)
		c.Shards = append(c.Shards, metadata.Shard{ID: id, Replicas: members, Home: 1})
		c.Replicas[id] = NewReplica(uint32(id))
		c.Leaders[id] = 1
	}
	return c
}

// AddReader adds a broker without shards.
func (c *Cluster) AddReader(id metadata.BrokerID, rack string) {
	c.Live = append(c.Live, metadata.Broker{ID: id, Rack: rack, KafkaHost: "127.0.0.1", KafkaPort: 9100 + int32(id), Reader: true})
}

// AddTopic creates a topic.
func (c *Cluster) AddTopic(name string, partitions int, config map[string]string) *metadata.Topic {
	c.Mu.Lock()
	defer c.Mu.Unlock()

	c.Revision++
	t := &metadata.Topic{Name: name, ID: metadata.TopicID(uuid.New()), Config: config, Revision: c.Revision, ReplicationFactor: 1}
	c.GrowLocked(t, partitions)
	return t
}

// GrowLocked stores a topic with so many partitions, and spreads the new ones over the shards.
func (c *Cluster) GrowLocked(t *metadata.Topic, total int) {
	for p := len(t.Shards); p < total; p++ {
		id := metadata.ShardID(p%len(c.Shards) + 1)
		t.Shards = append(t.Shards, id)

		create := func() {
			c.Replicas[id].Command(&partition.CreatePartition{Key: partition.Key{Topic: t.ID, Partition: int32(p)}, Name: t.Name, Config: t.Config})
		}
		if c.HoldBack {
			c.held = append(c.held, create)
		} else {
			create()
		}
	}

	c.Rows[t.ID] = t
}

// Settle creates the partitions that were held back.
func (c *Cluster) Settle() {
	c.Mu.Lock()
	held := c.held
	c.held = nil
	c.HoldBack = false
	c.Mu.Unlock()

	for _, create := range held {
		create()
	}
}

// RemoveTopic deletes a topic and its partitions.
func (c *Cluster) RemoveTopic(id metadata.TopicID) error {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	t, ok := c.Rows[id]
	if !ok {
		return metadata.ErrNotFound
	}

	delete(c.Rows, id)
	for p, s := range t.Shards {
		c.Replicas[s].Command(&partition.DeletePartition{Key: partition.Key{Topic: id, Partition: int32(p)}})
	}
	return nil
}

// Find finds a topic even if it is hidden.
func (c *Cluster) Find(name string) (*metadata.Topic, bool) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	for _, t := range c.Rows {
		if t.Name == name {
			return t, true
		}
	}
	return nil, false
}

// TransferLeader changes who the metadata says leads a shard.
func (c *Cluster) TransferLeader(id metadata.ShardID, to metadata.BrokerID) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.Leaders[id] = to
}

// CheckUnsubscribed fails the test if anything is still subscribed to a partition.
func (c *Cluster) CheckUnsubscribed(t testing.TB) {
	t.Helper()
	for id, r := range c.Replicas {
		if n := r.Set.Status().Subscriptions; n != 0 {
			t.Errorf("shard %d still has %d subscriptions", id, n)
		}
	}
}

// Self implements backend.Cluster.
func (c *Cluster) Self() metadata.BrokerID { return 1 }

// Brokers implements backend.Cluster.
func (c *Cluster) Brokers() []metadata.Broker {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.Listed++
	return c.Live
}

// SendsTo implements backend.Cluster.
func (c *Cluster) SendsTo(id metadata.BrokerID) bool {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return !c.Disconnected[id]
}

// TopicByName implements backend.Cluster.
func (c *Cluster) TopicByName(name string) (*metadata.Topic, bool) {
	if name == c.Hidden {
		return nil, false
	}
	return c.Find(name)
}

// TopicByID implements backend.Cluster.
func (c *Cluster) TopicByID(id metadata.TopicID) (*metadata.Topic, bool) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	t, ok := c.Rows[id]
	return t, ok
}

// Shard implements backend.Cluster.
func (c *Cluster) Shard(id metadata.ShardID) (metadata.Shard, bool) {
	if id < 1 || int(id) > len(c.Shards) {
		return metadata.Shard{}, false
	}
	return c.Shards[id-1], true
}

// Leader implements backend.Cluster.
func (c *Cluster) Leader(id metadata.ShardID) (metadata.BrokerID, uint64, bool) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	b, ok := c.Leaders[id]
	return b, Term, ok
}

// EpochMayFall implements backend.Cluster.
func (c *Cluster) EpochMayFall(*metadata.Topic, int32) bool { return false }

// InSync implements backend.Cluster.
func (c *Cluster) InSync(metadata.ShardID) []metadata.BrokerID { return nil }

// Changed implements backend.Cluster.
func (c *Cluster) Changed() <-chan struct{} { return c.Changes }

// Replica implements backend.Replicas.
func (c *Cluster) Replica(id metadata.ShardID) (backend.Replica, bool) {
	r, ok := c.Replicas[id]
	return r, ok
}
