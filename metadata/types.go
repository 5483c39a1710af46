package metadata

import (
	"encoding/hex"
	"maps"
	"slices"
	"strconv"
	"time"
)

// BrokerID is Kafka's node.id.
type BrokerID int32

// NoBroker stands for "none" where a broker is named.
const NoBroker BrokerID = -1

// ReplicaID names one data directory: drawn at random when the directory is
// made, never reused. Raft and every record about replicas name it.
type ReplicaID uint64

// String prints the id as it stands in file names and logs.
func (r ReplicaID) String() string { return "r" + strconv.FormatUint(uint64(r), 16) }

// ShardID numbers shards from 1.
type ShardID uint32

// TopicID is Kafka's topic UUID; a re-created topic gets a new one.
type TopicID [16]byte

// String is the id in hexadecimal, as it stands in keys and logs.
func (t TopicID) String() string { return hex.EncodeToString(t[:]) }

// ClusterInfo is the cluster row: written once, by whoever comes first.
type ClusterInfo struct {
	// ID is what clients see as cluster id.
	ID      string
	Created time.Time
	// Owner is drawn when the row is written. It tells the cluster from one with the
	// same id that is restored out of its bucket; empty for clusters of older versions.
	Owner string
	// Restored says whether it was founded out of its own store.
	Restored Restoration
	// RetentionFrom, in Unix milliseconds, is set in a cluster that was founded before retention existed:
	// see BeforeRetention.
	RetentionFrom int64
}

// Broker is a registration, kept alive by a lease.
type Broker struct {
	ID      BrokerID
	Replica ReplicaID
	Rack    string
	// KafkaHost and KafkaPort are what the clients of its first listener are told.
	KafkaHost string
	KafkaPort int32
	// Listeners are all of them; none in the rows of older binaries.
	Listeners []Endpoint
	// PeerAddr is host:port of the broker's replication listener.
	PeerAddr string
	// PeerVersion is the newest handshake that the listener knows; 0 is 1.
	PeerVersion int
	// StateVersion is the newest version of shards' entries that it knows; 0 is 1.
	StateVersion int
	// KnowsReaders: it lists readers for clients, so that others may send them there.
	KnowsReaders bool
	// AcksInSync: the shards that it leads keep in-sync sets (ack.policy insync).
	AcksInSync bool
	// AcksLeased: it holds leases for its replicas, so leaders may go on without it while the
	// object store is away (ack.policy insync, not strict).
	AcksLeased bool
	// EtcdAddr is the host:port at which it is a member of the embedded etcd, or would be. It is
	// empty for a broker that cannot follow a change of the members.
	EtcdAddr string
	// Reader: it has no log and no shards, and serves what is in the object store.
	Reader bool
	// ReadsNextStore is set for a reader that could read store.next.url when it started.
	ReadsNextStore bool
	// KeptStoreURL is set for a broker that has started with the store.url that it had used before, or with one that is no backup.
	KeptStoreURL bool
	// CacheLease is how long the cache on its disk may keep a segment that the store has deleted.
	// It is 0 without such a cache.
	CacheLease time.Duration
	// Epoch rises with each registration of this broker.
	Epoch   int64
	Version string
	// Alive is false when the broker's lease has lapsed while the store was
	// healthy. It is a View's judgement, not part of the row.
	Alive bool
}

// Replica is one member of a shard.
type Replica struct {
	ID     ReplicaID
	Broker BrokerID
}

// Shard is one placement row.
type Shard struct {
	ID       ShardID
	Replicas []Replica
	// Home is the broker that should lead it.
	Home BrokerID
	// Incarnation rises when the shard is rebuilt from a survivor.
	Incarnation uint32
	// Replacing is a planned change of one replica, nil while there is none:
	// Replicas are still those of before. Raft's configuration says how far it
	// has come.
	Replacing *Replacement
	// Left are replicas that were moved away, and have yet to delete their log of the shard.
	// None of them is given a place in it again before it has.
	Left []Replica
	// Added: the shard is not one of those that the cluster began with.
	Added bool
	// Pinned: the shard was made for a reassignment that named its brokers. Balancing
	// leaves it and its partitions where they are.
	Pinned bool
	// Revision orders versions of the row (the store's revision).
	Revision int64
}

// Replacement puts a replica in another one's place, or adds one: then Old is
// the zero Replica. Old and New may be equal when the plan was taken back: what
// was done of it is to be undone.
type Replacement struct{ Old, New Replica }

// Adds tells that nobody's place is taken.
func (r Replacement) Adds() bool { return r.Old.ID == 0 }

// Target is the shard's replicas as they are to be: after a planned change, if
// there is one.
func (s *Shard) Target() []Replica {
	target := slices.Clone(s.Replicas)
	switch p := s.Replacing; {
	case p == nil:
	case p.Adds():
		target = append(target, p.New)
	default:
		for i := range target {
			if target[i].ID == p.Old.ID {
				target[i] = p.New
			}
		}
	}
	return target
}

// Brokers lists those of the replicas as clients are told: the home first.
func (s *Shard) Brokers() []BrokerID {
	list := make([]BrokerID, len(s.Replicas))
	for i, r := range s.Replicas {
		if list[i] = r.Broker; r.Broker == s.Home {
			list[0], list[i] = list[i], list[0]
		}
	}
	return list
}

// BrokerOf returns the broker that has a replica, also one that is joining.
func (s *Shard) BrokerOf(id ReplicaID) (BrokerID, bool) {
	for _, r := range s.Replicas {
		if r.ID == id {
			return r.Broker, true
		}
	}
	if p := s.Replacing; p != nil && p.New.ID == id {
		return p.New.Broker, true
	}
	return NoBroker, false
}

// Has tells whether a replica is one of the shard's, which a planned one is not yet.
func (s *Shard) Has(id ReplicaID) bool {
	return slices.ContainsFunc(s.Replicas, func(r Replica) bool { return r.ID == id })
}

// Members are the replicas that may lead: the shard's, and the one that is joining. While the metadata
// store is away, the row stays as it was in the middle of a change.
func (s *Shard) Members() []Replica {
	if s.Replacing == nil {
		return s.Replicas
	}
	return append(slices.Clip(s.Replicas), s.Replacing.New)
}

// On returns the shard's replica on a broker.
func (s *Shard) On(b BrokerID) (Replica, bool) {
	for _, r := range s.Replicas {
		if r.Broker == b {
			return r, true
		}
	}
	return Replica{}, false
}

// LeaderHint is what a shard's leader last wrote about itself. Raft decides
// who leads; this row only tells brokers that do not host the shard.
type LeaderHint struct {
	Shard  ShardID
	Broker BrokerID
	Term   uint64
	// InSync are the brokers of the in-sync set, in order; nil if the leader keeps none.
	// It is for display: what proves anything is in the object store.
	InSync []BrokerID
	// Closed tells that the shard has closed for a promotion. It has brokers ask the object store, which decides that.
	Closed bool
}

// Equal tells whether two hints say the same.
func (h LeaderHint) Equal(o LeaderHint) bool {
	return h.Shard == o.Shard && h.Broker == o.Broker && h.Term == o.Term && slices.Equal(h.InSync, o.InSync) && h.Closed == o.Closed
}

// SnapshotPointer names the newest snapshot of a shard in the object store.
type SnapshotPointer struct {
	Shard       ShardID
	Object      string
	Index, Term uint64
}

// Topic is one topic row. A Topic that a View handed out never changes.
type Topic struct {
	Name string
	ID   TopicID
	// Shards[i] is the shard that owns partition i.
	Shards []ShardID
	// Config holds only what was set on the topic.
	Config map[string]string
	// Revision orders versions of the row (the store's revision).
	Revision int64
	Created  time.Time
	// ReplicationFactor as asked at creation (the cluster's own when the
	// client left it to the broker). What clients are shown is the shard's.
	ReplicationFactor int16
	// Wanted are the shards that partitions are to move to, by partition.
	Wanted map[int32]ShardID
	// Bases are the epoch bases of partitions that have moved: what their leader epochs
	// are above their shard's term.
	Bases map[int32]int32
	// Lenders are the shards that partitions have left, ascending. Their objects hold
	// older records of the topic.
	Lenders []ShardID

	ahead *ahead // nil unless a view is ahead of the row
}

// ShardOf is the shard that owns a partition; 0 if the topic has no such one.
func (t *Topic) ShardOf(partition int32) ShardID {
	if partition < 0 || int(partition) >= len(t.Shards) {
		return 0
	}
	return t.Shards[partition]
}

// Clone returns a copy that may be changed. None of its maps is nil.
func (t *Topic) Clone() *Topic {
	c := *t
	c.Shards, c.Lenders = slices.Clone(t.Shards), slices.Clone(t.Lenders)
	c.Config, c.Wanted, c.Bases = maps.Collect(maps.All(t.Config)), maps.Collect(maps.All(t.Wanted)), maps.Collect(maps.All(t.Bases))
	return &c
}

// Want asks for a partition to be in a shard. Where it is, that cancels a move.
func (t *Topic) Want(partition int32, in ShardID) {
	if t.Wanted[partition] = in; t.Shards[partition] == in {
		delete(t.Wanted, partition)
	}
}

// Moved notes that a partition is in another shard now, with that epoch base.
func (t *Topic) Moved(partition int32, to ShardID, base int32) {
	t.LentBy(t.Shards[partition])
	t.Shards[partition], t.Bases[partition] = to, base
	if t.Wanted[partition] == to {
		delete(t.Wanted, partition)
	}
}

// LentBy adds a shard to Lenders.
func (t *Topic) LentBy(shard ShardID) {
	if i, known := slices.BinarySearch(t.Lenders, shard); !known {
		t.Lenders = slices.Insert(t.Lenders, i, shard)
	}
}

// holders are the shards that have anything of the topic, or may be getting it.
func (t *Topic) holders() []ShardID {
	return distinct(slices.AppendSeq(slices.Concat(t.Shards, t.Lenders), maps.Values(t.Wanted)))
}

// deletion is the topic as its row below deleted/ has it.
func (t *Topic) deletion() *Topic {
	return &Topic{Name: t.Name, ID: t.ID, Created: t.Created, ReplicationFactor: t.ReplicationFactor, Shards: t.holders()}
}
