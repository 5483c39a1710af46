// Package cluster is what the protocol's handlers know of the cluster (ingest.Cluster): the
// watched metadata, corrected by what this broker's own replicas know of their leaders, which
// is newer and needs no etcd.
package cluster

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"thermocline/ingest"
	"thermocline/ingest/reader"
	"thermocline/ingest/replica"
	"thermocline/metadata"
	"thermocline/metadata/controller"
	"thermocline/wal/transport"
)

// Options are the parts of the broker from which the cluster is seen.
type Options struct {
	Self     metadata.BrokerID
	View     *metadata.View
	Store    metadata.Store
	Topics   *controller.Topics
	Wishes   func() controller.Wishes
	Replicas *replica.Replicas
	// Lines are how other brokers are asked.
	Lines transport.Options

	// Office and Asks, which tells whether a reader is connected here, are nil on a reader.
	Office *controller.Controller
	Asks   func(replica uint64) bool
	// Leaders and Own, its registration, are set on a reader only.
	Leaders *reader.Leaders
	Own     func() metadata.Broker
}

// New returns the cluster as one broker sees it. It is safe for concurrent use.
func New(o Options) ingest.Cluster {
	return &cluster{
		self: o.Self, view: o.View, store: o.Store, office: o.Office, own: o.Own,
		Shards:      Shards{Here: o.Self, View: o.View, Replicas: o.Replicas, Leaders: o.Leaders},
		topics:      topics{view: o.View, store: o.Store, rows: o.Topics, wishes: o.Wishes},
		readers:     readers{view: o.View, asks: o.Asks},
		producerIDs: producerIDs{self: o.Self, view: o.View, replicas: o.Replicas, leaders: o.Leaders, lines: o.Lines},
	}
}

type cluster struct {
	Shards
	topics
	readers
	producerIDs

	self   metadata.BrokerID
	view   *metadata.View
	store  metadata.Store
	office *controller.Controller
	own    func() metadata.Broker

	mu     sync.Mutex
	liveOf *metadata.Cluster // for which live was computed
	live   []metadata.Broker
}

func (c *cluster) ClusterID() string       { return c.view.Cluster().Info.ID }
func (c *cluster) Self() metadata.BrokerID { return c.self }

func (c *cluster) Changed() <-chan struct{} { return c.view.Changed() }

func (c *cluster) Revision() int64 { return c.view.Revision() }

func (c *cluster) StateVersion() int { return c.view.Cluster().FeatureLevel() }

// RestoredFrom returns the checkpoint that the cluster was restored from, or 0.
func (c *cluster) RestoredFrom() uint64 { return c.view.Cluster().Info.Restored.Cut }

func (c *cluster) CoordinatorSlots() []metadata.ShardID { return c.view.CoordinatorSlots() }

// Brokers lists live brokers. Fetches ask, so the list is kept while nobody knows better
// than the leases.
func (c *cluster) Brokers() []metadata.Broker {
	now, leased := c.view.Cluster(), func(b *metadata.Broker) bool { return b.Alive }
	if !c.view.Health().Healthy {
		return c.list(now, func(b *metadata.Broker) bool { return c.SeemsAlive(now, b) }, c.lost)
	}
	if slices.ContainsFunc(now.Readers, c.lost) {
		return c.list(now, leased, c.lost)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.liveOf != now {
		c.live, c.liveOf = c.list(now, leased, func(*metadata.Broker) bool { return false }), now
	}
	return c.live
}

// list returns the writers that are alive and the readers that are not lost, by id. Who
// answers is alive, also while it stops: an empty list would let librdkafka forget all
// brokers, and never come back.
func (c *cluster) list(now *metadata.Cluster, alive, lost func(*metadata.Broker) bool) (live []metadata.Broker) {
	for _, b := range now.Brokers {
		if b.ID == c.self || alive(b) {
			live = append(live, *b)
		}
	}
	for _, b := range now.Readers {
		if !lost(b) {
			live = append(live, *b)
		}
	}
	if c.Leaders != nil && !slices.ContainsFunc(live, func(b metadata.Broker) bool { return b.ID == c.self }) {
		live = append(live, c.own())
	}
	slices.SortFunc(live, func(a, b metadata.Broker) int { return cmp.Compare(a.ID, b.ID) })
	return live
}

// Controller names a live broker; every broker takes admin requests, so any
// will do when nobody holds the office. After a lease's time without the metadata store
// nothing is known of the office, or of who can serve them: clients that ask again try all.
func (c *cluster) Controller() metadata.BrokerID {
	if h := c.view.Health(); !h.Healthy && time.Since(h.LastContact) > metadata.DefaultLeaseTTL {
		if live := slices.DeleteFunc(slices.Clone(c.Brokers()), func(b metadata.Broker) bool { return b.Reader }); len(live) > 0 {
			return live[rand.IntN(len(live))].ID
		}
	}
	now := c.view.Cluster()
	if now.Controller != metadata.NoBroker && now.Alive(now.Controller) {
		return now.Controller
	}
	return c.self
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

func (c *cluster) Report() (controller.Report, bool) {
	if c.office == nil {
		return controller.Report{}, false
	}
	return c.office.Report(), true
}
