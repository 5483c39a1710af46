package ingest

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire"
	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
	"thermocline/metadata/controller"
	"thermocline/wal/batch"
)

// fakeCluster is an in-memory Cluster and Replicas of one or more brokers, of
// which the server under test is the first.
type fakeCluster struct {
	*ingesttest.Cluster
	producerID int64
	failWith   error // of every write
	// coordinators has one coordinator for all slots.
	coordinators *fakeCoordinators
	transactions *fakeTransactions
	configs      map[string]metadata.DynamicConfig
	departed     []metadata.Broker
	whyClosed    func() error
	version      int // StateVersion; 0 is the newest
	// deleting, if set, is called first by DeleteTopic.
	deleting func(context.Context) error
}

func newFakeCluster(shards int, racks ...string) *fakeCluster {
	c := &fakeCluster{Cluster: ingesttest.NewCluster(shards, racks...), producerID: 4000}
	c.coordinators, c.transactions = newFakeCoordinators(c), newFakeTransactions(c)
	return c
}

func (c *fakeCluster) Replica(id metadata.ShardID) (Replica, bool) { return c.Cluster.Replica(id) }

func (c *fakeCluster) StateVersion() int {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return cmp.Or(c.version, partition.Version)
}

func (c *fakeCluster) CoordinatorSlots() []metadata.ShardID { return []metadata.ShardID{1} }

func (c *fakeCluster) ClusterID() string             { return "thermocline-test-cluster" }
func (c *fakeCluster) Controller() metadata.BrokerID { return 1 }
func (c *fakeCluster) Departed() []metadata.Broker   { return c.departed }

func (c *fakeCluster) Topics() []*metadata.Topic {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	var out []*metadata.Topic
	for _, t := range c.Rows {
		out = append(out, t)
	}
	return out
}

func (c *fakeCluster) Collision(name string) (*metadata.Topic, bool) {
	for _, t := range c.Topics() {
		if t.Name != name && strings.ReplaceAll(t.Name, ".", "_") == strings.ReplaceAll(name, ".", "_") {
			return t, true
		}
	}
	return nil, false
}

func (c *fakeCluster) CreateTopic(_ context.Context, nt NewTopic) (*metadata.Topic, error) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if c.failWith != nil {
		return nil, c.failWith
	}
	for _, t := range c.Rows {
		if t.Name == nt.Name {
			return nil, metadata.ErrExists
		}
	}
	c.Revision++
	t := &metadata.Topic{Name: nt.Name, ID: metadata.TopicID(uuid.New()), Config: nt.Config, Revision: c.Revision, ReplicationFactor: nt.ReplicationFactor, Created: time.Now()}
	c.GrowLocked(t, nt.Partitions)
	return t, nil
}

func (c *fakeCluster) FindTopic(_ context.Context, name string) (*metadata.Topic, error) {
	if t, ok := c.Find(name); ok {
		return t, nil
	}
	return nil, metadata.ErrNotFound
}

func (c *fakeCluster) DeleteTopic(ctx context.Context, id metadata.TopicID) error {
	if c.deleting != nil {
		if err := c.deleting(ctx); err != nil {
			return err
		}
	}
	if err := c.RemoveTopic(id); err != nil {
		return err
	}
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return c.failWith
}

func (c *fakeCluster) AddPartitions(_ context.Context, id metadata.TopicID, total int, _ []metadata.BrokerID) (*metadata.Topic, error) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if c.failWith != nil {
		return nil, c.failWith
	}
	t := *c.Rows[id]
	t.Shards = slices.Clone(t.Shards)
	c.Revision++
	t.Revision = c.Revision
	c.GrowLocked(&t, total)
	return &t, nil
}

func (c *fakeCluster) AlterTopic(_ context.Context, id metadata.TopicID, revision int64, config map[string]string) error {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	old, ok := c.Rows[id]
	if !ok {
		return metadata.ErrNotFound
	}
	if old.Revision != revision {
		return metadata.ErrFenced
	}
	t := *old
	c.Revision++
	t.Config, t.Revision = config, c.Revision
	c.Rows[id] = &t
	return c.failWith
}

func (c *fakeCluster) DynamicConfig(kind metadata.ConfigKind, name string) metadata.DynamicConfig {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if d, ok := c.configs[string(kind)+"/"+name]; ok {
		return d
	}
	return metadata.DynamicConfig{Kind: kind, Name: name}
}

func (c *fakeCluster) DynamicConfigs(kind metadata.ConfigKind) []metadata.DynamicConfig {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	var out []metadata.DynamicConfig
	for _, d := range c.configs {
		if d.Kind == kind {
			out = append(out, d)
		}
	}
	return out
}

func (c *fakeCluster) ConfigVersion() int64 { c.Mu.Lock(); defer c.Mu.Unlock(); return c.Revision }

func (c *fakeCluster) AlterConfig(_ context.Context, d metadata.DynamicConfig) error {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	key := string(d.Kind) + "/" + d.Name
	if c.configs[key].Revision != d.Revision {
		return metadata.ErrFenced
	}
	c.Revision++
	d.Revision = c.Revision
	if c.configs == nil {
		c.configs = map[string]metadata.DynamicConfig{}
	}
	c.configs[key] = d
	if len(d.Config) == 0 {
		delete(c.configs, key)
	}
	return c.failWith
}

// Nothing moves here: package cmd/broker has the tests in which something does.
func (c *fakeCluster) ShardOn(context.Context, []metadata.BrokerID) (metadata.ShardID, error) {
	return 0, controller.ErrAssignment
}

func (c *fakeCluster) Relocate(context.Context, *metadata.Topic, map[int32]metadata.ShardID) error {
	return controller.ErrAssignment
}

// Brokers that are away: one has left nothing behind, the other has.
const drainedBroker, lostBroker = 8, 9

func (c *fakeCluster) Report() (controller.Report, bool) {
	return controller.Report{Brokers: []controller.BrokerReport{{ID: drainedBroker}, {ID: lostBroker, Replicas: 2, EtcdMember: true}}}, false
}

func (c *fakeCluster) AllocateProducerID(context.Context) (int64, error) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.producerID++
	return c.producerID, c.failWith
}

// testServer is a server on loopback over fakes.
type testServer struct {
	*Server
	t       testing.TB
	cluster *fakeCluster
	cold    *fakeCold
	addr    string
	logs    *wiretest.Log
}

func testConfig() Config {
	cfg := NewConfig(nil)
	cfg.QueuedMaxBytes = 2 << 30 // so that requests meet the bounds of their handlers
	cfg.MaxRequestBytes = 16 << 20
	cfg.AutoCreateTopics = true
	cfg.ShardReplicas = 1
	return cfg
}

func startServer(t testing.TB, cluster *fakeCluster, change func(*Config)) *testServer {
	t.Helper()
	cfg := testConfig()
	logs := &wiretest.Log{}
	cfg.Logger = slog.New(slog.NewTextHandler(logs, nil))
	if change != nil {
		change(&cfg)
	}
	cold := ingesttest.NewCold()
	s, err := NewServer(withAccess(t, cfg), cluster, cluster, cold, cluster.coordinators, cluster.transactions)
	if err != nil {
		t.Fatal(err)
	}
	s.RefuseWrites(cluster.whyClosed)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cluster.Live[0].KafkaPort = int32(l.Addr().(*net.TCPAddr).Port)
	served := make(chan error, 1)
	go func() { served <- s.Serve(l, wire.Listener{}) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := s.Close(ctx); err != nil {
			t.Errorf("close: %v", err)
		}
		if err := <-served; !errors.Is(err, ErrServerClosed) {
			t.Errorf("serve: %v", err)
		}
		checkNothingHeld(t, s, cluster)
	})
	return &testServer{Server: s, t: t, cluster: cluster, cold: cold, addr: l.Addr().String(), logs: logs}
}

// checkNothingHeld checks that a closed server has given back whatever it charged
// and subscribed to.
func checkNothingHeld(t testing.TB, s *Server, cluster *fakeCluster) {
	t.Helper()
	if !s.wire.Idle() {
		t.Error("memory for requests or answers is not whole again")
	}
	if !s.fetch.Idle() {
		t.Error("fetches still wait, read the store or hold memory")
	}
	cluster.CheckUnsubscribed(t)
}

// Short names for what the tests share with those of packages fetch and produce.
type (
	rawClient   = wiretest.Client
	fakeReplica = ingesttest.Replica
	fakeCold    = ingesttest.Cold
)

const fakeTerm = ingesttest.Term

var (
	dial           = wiretest.Dial
	eventually     = wiretest.Eventually
	closedByPeer   = wiretest.ClosedByPeer
	testBatch      = ingesttest.Batch
	produceRequest = ingesttest.ProduceRequest
	fetchRequest   = ingesttest.FetchRequest
	produced       = ingesttest.Produced
)

func ask[T kmsg.Response](w *rawClient, req kmsg.Request) T {
	w.T.Helper()
	return wiretest.Ask[T](w, req)
}

func keyOf(row *metadata.Topic) partition.Key { return partition.Key{Topic: row.ID} }

// fill produces batches of one record each.
func fill(t testing.TB, s *testServer, row *metadata.Topic, p int32, values ...string) {
	t.Helper()
	w := dial(t, s.addr)
	for _, v := range values {
		resp := ask[*kmsg.ProduceResponse](w, produceRequest(9, row, p, -1, testBatch(batch.None, v)))
		if c := resp.Topics[0].Partitions[0].ErrorCode; c != 0 {
			t.Fatalf("produce: %v", kerr.ErrorForCode(c))
		}
	}
}

// waiting counts requests on goroutines of their own.
func (s *testServer) waiting() int { return int(s.Stats().Waiting) }
