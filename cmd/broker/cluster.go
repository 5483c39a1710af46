package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"thermocline/ingest"
	"thermocline/ingest/partition"
	"thermocline/ingest/reader"
	"thermocline/ingest/replica"
	"thermocline/metadata"
	"thermocline/metadata/controller"
	"thermocline/wal/shard"
	"thermocline/wal/transport"
)

// producerIDBlock is how many producer ids one committed entry takes.
const producerIDBlock = 1000

// cluster is what the protocol handlers know of the cluster (ingest.Cluster):
// the watched metadata, corrected by what this broker's own replicas know of
// their leaders, which is newer and needs no etcd.
type cluster struct {
	self     metadata.BrokerID
	view     *metadata.View
	topics   *controller.Topics
	replicas *replica.Replicas
	store    metadata.Store
	office   *controller.Controller // nil on a reader
	wishes   func() controller.Wishes
	lines    transport.Options
	readers
	// leaders and own, its registration, are set on a reader.
	leaders *reader.Leaders
	own     func() metadata.Broker

	mu     sync.Mutex
	liveOf *metadata.Cluster // for which live was computed
	live   []metadata.Broker

	// ids has a lock of its own: taking a block waits for a quorum, and nobody
	// who asks for the brokers may wait with it.
	ids     sync.Mutex
	nextID  int64
	idsLeft int64
}

var _ ingest.Cluster = (*cluster)(nil)

func (c *cluster) ClusterID() string       { return c.view.Cluster().Info.ID }
func (c *cluster) Self() metadata.BrokerID { return c.self }

func (c *cluster) StateVersion() int { return featureLevel(c.view.Cluster()) }

// featureLevel is the state version of the shard whose brokers know least. Without shards it is 1.
func featureLevel(now *metadata.Cluster) int {
	least := 0
	for _, s := range now.Shards {
		if v := now.StateVersion(s.ID); least == 0 || v < least {
			least = v
		}
	}
	return max(least, 1)
}

func (c *cluster) CoordinatorSlots() []metadata.ShardID { return c.view.CoordinatorSlots() }

// Brokers lists live brokers.
func (c *cluster) Brokers() []metadata.Broker {
	now := c.view.Cluster()
	live := c.writers(now)
	if len(now.Readers) == 0 && c.leaders == nil {
		return live
	}
	live = append(slices.Clip(live), c.alive()...)
	if c.leaders != nil && !slices.ContainsFunc(live, func(b metadata.Broker) bool { return b.ID == c.self }) {
		live = append(live, c.own())
	}
	slices.SortFunc(live, func(a, b metadata.Broker) int { return cmp.Compare(a.ID, b.ID) })
	return live
}

// writers lists those of the live brokers that have shards.
func (c *cluster) writers(now *metadata.Cluster) (live []metadata.Broker) {
	if !c.view.Health().Healthy {
		for _, b := range now.Brokers {
			if b.ID == c.self || c.seemsAlive(now, b) {
				live = append(live, *b)
			}
		}
		return live
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.liveOf != now {
		c.live = nil
		for _, b := range now.Brokers {
			// Who answers is alive, also while it stops. An empty list would let
			// librdkafka forget all brokers, and never come back.
			if b.Alive || b.ID == c.self {
				c.live = append(c.live, *b)
			}
		}
		c.liveOf = now
	}
	return c.live
}

// seemsAlive stands in for a broker's lease while the metadata store is away, by what the
// replicas here know. Clients keep to a coordinator that hangs for as long as it is listed,
// and do not find a leader that is not.
func (c *cluster) seemsAlive(now *metadata.Cluster, b *metadata.Broker) bool {
	leads, missed := false, false
	for _, row := range now.Shards {
		if leader, _, ok := c.Leader(row.ID); ok && leader == b.ID {
			leads = true
		}
		own, ok := c.replicas.Get(row.ID)
		if !ok || !row.Has(b.Replica) {
			continue
		}
		id, inSync := shard.ReplicaID(b.Replica), own.InSync().Members
		if own.Leadership().Leader == id {
			return true
		}
		missed = missed || inSync != nil && !slices.Contains(inSync, id)
	}
	return b.Alive && (leads || !missed)
}

// Controller names a live broker; every broker takes admin requests, so any
// will do when nobody holds the office.
func (c *cluster) Controller() metadata.BrokerID {
	now := c.view.Cluster()
	if now.Controller != metadata.NoBroker && now.Alive(now.Controller) {
		return now.Controller
	}
	return c.self
}

func (c *cluster) Topics() []*metadata.Topic { return c.view.Topics() }

func (c *cluster) TopicByName(name string) (*metadata.Topic, bool) {
	t := c.view.Topic(name)
	return t, t != nil
}

// FindTopic asks the store for what the view does not have, and brings the view
// up to what it found.
func (c *cluster) FindTopic(ctx context.Context, name string) (*metadata.Topic, error) {
	if t := c.view.Topic(name); t != nil {
		return t, nil
	}
	row, err := metadata.GetTopic(ctx, c.store, name)
	if err != nil {
		return nil, err
	}
	return row, c.view.Wait(ctx, row.Revision)
}

func (c *cluster) TopicByID(id metadata.TopicID) (*metadata.Topic, bool) {
	t := c.view.TopicByID(id)
	return t, t != nil
}

func (c *cluster) Collision(name string) (*metadata.Topic, bool) {
	t := c.view.Collision(name)
	return t, t != nil
}

func (c *cluster) Shard(id metadata.ShardID) (metadata.Shard, bool) {
	s := c.view.Cluster().Shard(id)
	if s == nil {
		return metadata.Shard{}, false
	}
	return *s, true
}

// Leader asks this broker's own replica first; the hint in the metadata store
// is for shards that live elsewhere.
func (c *cluster) Leader(id metadata.ShardID) (metadata.BrokerID, uint64, bool) {
	if c.leaders != nil {
		hint, ok := c.leaders.Leader(id)
		return hint.Broker, hint.Term, ok
	}
	now := c.view.Cluster()
	hint, hinted := now.Leader(id)
	if own, ok := c.replicas.Get(id); ok {
		l := own.Leadership()
		if row := now.Shard(id); row != nil && l.Leader != 0 && (!hinted || l.Term >= hint.Term) {
			if at, ok := row.BrokerOf(metadata.ReplicaID(l.Leader)); ok {
				return at, l.Term, true
			}
		}
	}
	return hint.Broker, hint.Term, hinted
}

// InSync is the set that is kept here, else the one that the leader has told of.
func (c *cluster) InSync(id metadata.ShardID) []metadata.BrokerID {
	now := c.view.Cluster()
	if own, ok := c.replicas.Get(id); ok && own.Leadership().Ready {
		return own.InSyncBrokers(now.Shard(id))
	}
	hint, _ := now.Leader(id)
	if leader, _, _ := c.Leader(id); leader != hint.Broker && hint.InSync != nil {
		return append(slices.Clip(hint.InSync), leader) // who has yet to tell is in its own set
	}
	return hint.InSync
}

func (c *cluster) CreateTopic(ctx context.Context, t ingest.NewTopic) (*metadata.Topic, error) {
	row, err := c.topics.Create(ctx, controller.Spec{
		Name: t.Name, Partitions: t.Partitions, ReplicationFactor: int(t.ReplicationFactor), Config: t.Config,
	})
	if errors.Is(err, controller.ErrNoShards) {
		return nil, fmt.Errorf("%w: %w", ingest.ErrNoShards, err)
	}
	if err != nil {
		return nil, err
	}
	if err := c.view.Wait(ctx, row.Revision); err != nil {
		return row, err
	}
	c.waitLeaders(ctx, row.Shards, leadersWait)
	return row, nil
}

// leadersWait bounds how long a new topic's answer waits for leaders.
const leadersWait = 3 * time.Second

// waitLeaders waits until each of the shards has been led once, at most that long. A
// new cluster's first topic may be made before its shards' first elections are
// over; a client that asks who leads and hears "nobody" asks again when its cached
// metadata are old enough, which in most clients is seconds later. The topic
// exists either way. Of the caller's time three quarters stay, for other topics.
func (c *cluster) waitLeaders(ctx context.Context, shards []metadata.ShardID, most time.Duration) {
	if end, ok := ctx.Deadline(); ok {
		most = min(most, time.Until(end)/4)
	}
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	// The hint counts, not what the replica here knows: what is in this broker's
	// view is on its way to every other one's.
	_ = c.view.WaitFor(ctx, func() bool {
		now := c.view.Cluster()
		return !slices.ContainsFunc(now.Shards, func(s *metadata.Shard) bool {
			_, led := now.Leader(s.ID)
			return !led && slices.Contains(shards, s.ID)
		})
	})
}

func (c *cluster) DeleteTopic(ctx context.Context, id metadata.TopicID) error {
	t := c.view.TopicByID(id)
	if t == nil {
		return metadata.ErrNotFound
	}
	if err := c.topics.Delete(ctx, t.Name, id); err != nil {
		return err
	}
	return c.view.WaitFor(ctx, func() bool { return c.view.TopicByID(id) == nil })
}

func (c *cluster) AddPartitions(ctx context.Context, id metadata.TopicID, total int) (*metadata.Topic, error) {
	t := c.view.TopicByID(id)
	if t == nil {
		return nil, metadata.ErrNotFound
	}
	row, err := c.topics.AddPartitions(ctx, t.Name, total, nil, false)
	if err != nil {
		return nil, err
	}
	return row, c.view.Wait(ctx, row.Revision)
}

func (c *cluster) AlterTopic(ctx context.Context, id metadata.TopicID, revision int64, config map[string]string) error {
	t := c.view.TopicByID(id)
	if t == nil {
		return metadata.ErrNotFound
	}
	if t.Revision != revision {
		return metadata.ErrFenced
	}
	row, err := c.topics.AlterConfig(ctx, t.Name, func(set map[string]string) error {
		if !maps.Equal(set, t.Config) && !maps.Equal(set, config) { // the latter after a lost answer
			return metadata.ErrFenced // somebody else changed it since it was read
		}
		clear(set)
		maps.Copy(set, config)
		return nil
	})
	if err != nil {
		return err
	}
	return c.view.Wait(ctx, row.Revision)
}

func (c *cluster) DynamicConfig(kind metadata.ConfigKind, name string) metadata.DynamicConfig {
	return c.view.Config(kind, name)
}

func (c *cluster) DynamicConfigs(kind metadata.ConfigKind) []metadata.DynamicConfig {
	return c.view.Configs(kind)
}

func (c *cluster) ConfigVersion() int64 { return c.view.ConfigVersion() }

func (c *cluster) AlterConfig(ctx context.Context, d metadata.DynamicConfig) error {
	revision, err := metadata.AlterConfig(ctx, c.store, d)
	if err != nil {
		return err
	}
	return c.view.Wait(ctx, revision)
}

// TransferLeader works for shards led here; others go home by themselves,
// within the balancer's time.
func (c *cluster) TransferLeader(id metadata.ShardID, to metadata.BrokerID) {
	if r, ok := c.replicas.Get(id); ok {
		r.HandTo(c.view.Cluster().Shard(id), to)
	}
}

// AllocateProducerID hands out ids of a block that a shard led here committed.
func (c *cluster) AllocateProducerID(ctx context.Context) (int64, error) {
	c.ids.Lock()
	defer c.ids.Unlock()
	if c.idsLeft == 0 {
		first, err := c.takeBlock(ctx)
		if err != nil {
			return 0, err
		}
		c.nextID, c.idsLeft = first, producerIDBlock
	}
	id := c.nextID
	c.nextID++
	c.idsLeft--
	return id, nil
}

func (c *cluster) takeBlock(ctx context.Context) (int64, error) {
	if c.leaders != nil {
		return c.leaders.ProducerIDs(ctx)
	}
	if len(c.replicas.Led()) == 0 {
		return c.borrowProducerIDs(ctx)
	}
	return takeProducerIDs(ctx, c.replicas)
}

// takeProducerIDs takes a block of ids, which a shard that is led here commits.
func takeProducerIDs(ctx context.Context, replicas *replica.Replicas) (int64, error) {
	err := fmt.Errorf("no shard is led by this broker yet: %w", shard.ErrNotLeader)
	for _, r := range replicas.Led() {
		var result any
		result, err = r.Do(ctx, shard.ClassControl, &partition.AllocateProducerIDs{Count: producerIDBlock})
		if err == nil {
			return result.(int64), nil
		}
	}
	return 0, err
}
