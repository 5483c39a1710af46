package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire"
	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
	"thermocline/metadata/controller"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// fakeCluster is an in-memory Cluster and Replicas of one or more brokers, of
// which the server under test is the first.
type fakeCluster struct {
	mu         sync.Mutex
	brokers    []metadata.Broker
	listed     int // how often they were asked for
	shards     []metadata.Shard
	replicas   map[metadata.ShardID]*fakeReplica
	leaders    map[metadata.ShardID]metadata.BrokerID
	topics     map[metadata.TopicID]*metadata.Topic
	revision   int64
	producerID int64
	failWith   error // of every write
	// coordinators has one coordinator for all slots.
	coordinators *fakeCoordinators
	transactions *fakeTransactions
	configs      map[string]metadata.DynamicConfig
	// holdBack leaves new partitions out of their shards' state until settle.
	holdBack bool
	held     []func()
	deaf     map[metadata.BrokerID]bool // readers that are not connected
	departed []metadata.Broker
	// unheard is the name of a topic that only FindTopic knows.
	unheard string
	version int // StateVersion; 0 is the newest
	// deleting, if set, is called first by DeleteTopic.
	deleting func(context.Context) error
	// changed is what Changed returns.
	changed chan struct{}
}

const fakeTerm = 7

func newFakeCluster(shards int, racks ...string) *fakeCluster {
	if len(racks) == 0 {
		racks = []string{""}
	}
	c := &fakeCluster{
		replicas: map[metadata.ShardID]*fakeReplica{}, leaders: map[metadata.ShardID]metadata.BrokerID{},
		topics: map[metadata.TopicID]*metadata.Topic{}, producerID: 4000, changed: make(chan struct{}),
	}
	var members []metadata.Replica
	for i, rack := range racks {
		c.brokers = append(c.brokers, metadata.Broker{ID: metadata.BrokerID(i + 1), Replica: metadata.ReplicaID(i + 100), Rack: rack, KafkaHost: "127.0.0.1", KafkaPort: int32(9092 + i)})
		members = append(members, metadata.Replica{ID: metadata.ReplicaID(i + 100), Broker: metadata.BrokerID(i + 1)})
	}
	for i := range shards {
		id := metadata.ShardID(i + 1)
		c.shards = append(c.shards, metadata.Shard{ID: id, Replicas: members, Home: 1})
		c.replicas[id] = newFakeReplica(uint32(id))
		c.leaders[id] = 1
	}
	c.coordinators, c.transactions = newFakeCoordinators(c), newFakeTransactions(c)
	return c
}

func (c *fakeCluster) StateVersion() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return cmp.Or(c.version, transactionsState)
}

func (c *fakeCluster) EpochMayFall(*metadata.Topic, int32) bool { return false }

func (c *fakeCluster) Changed() <-chan struct{} { return c.changed }

func (c *fakeCluster) CoordinatorSlots() []metadata.ShardID { return []metadata.ShardID{1} }

func (c *fakeCluster) ClusterID() string             { return "thermocline-test-cluster" }
func (c *fakeCluster) Self() metadata.BrokerID       { return 1 }
func (c *fakeCluster) Controller() metadata.BrokerID { return 1 }
func (c *fakeCluster) Brokers() []metadata.Broker {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.listed++
	return c.brokers
}

func (c *fakeCluster) Departed() []metadata.Broker { return c.departed }

func (c *fakeCluster) SendsTo(id metadata.BrokerID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.deaf[id]
}

func (c *fakeCluster) Replica(id metadata.ShardID) (Replica, bool) {
	r, ok := c.replicas[id]
	return r, ok
}

func (c *fakeCluster) Topics() []*metadata.Topic {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []*metadata.Topic
	for _, t := range c.topics {
		out = append(out, t)
	}
	return out
}

func (c *fakeCluster) TopicByName(name string) (*metadata.Topic, bool) {
	if name == c.unheard {
		return nil, false
	}
	return c.find(name)
}

func (c *fakeCluster) find(name string) (*metadata.Topic, bool) {
	for _, t := range c.Topics() {
		if t.Name == name {
			return t, true
		}
	}
	return nil, false
}

func (c *fakeCluster) TopicByID(id metadata.TopicID) (*metadata.Topic, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t, ok := c.topics[id]
	return t, ok
}

func (c *fakeCluster) Collision(name string) (*metadata.Topic, bool) {
	for _, t := range c.Topics() {
		if t.Name != name && strings.ReplaceAll(t.Name, ".", "_") == strings.ReplaceAll(name, ".", "_") {
			return t, true
		}
	}
	return nil, false
}

func (c *fakeCluster) Shard(id metadata.ShardID) (metadata.Shard, bool) {
	if id < 1 || int(id) > len(c.shards) {
		return metadata.Shard{}, false
	}
	return c.shards[id-1], true
}

func (c *fakeCluster) InSync(metadata.ShardID) []metadata.BrokerID { return nil }

func (c *fakeCluster) Leader(id metadata.ShardID) (metadata.BrokerID, uint64, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b, ok := c.leaders[id]
	return b, fakeTerm, ok
}

func (c *fakeCluster) CreateTopic(_ context.Context, nt NewTopic) (*metadata.Topic, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failWith != nil {
		return nil, c.failWith
	}
	for _, t := range c.topics {
		if t.Name == nt.Name {
			return nil, metadata.ErrExists
		}
	}
	c.revision++
	t := &metadata.Topic{Name: nt.Name, ID: metadata.TopicID(uuid.New()), Config: nt.Config, Revision: c.revision, ReplicationFactor: nt.ReplicationFactor, Created: time.Now()}
	c.grow(t, nt.Partitions)
	return t, nil
}

// grow adds partitions to a row and to the shards' states. mu is held.
func (c *fakeCluster) grow(t *metadata.Topic, total int) {
	for p := len(t.Shards); p < total; p++ {
		id := metadata.ShardID(p%len(c.shards) + 1)
		t.Shards = append(t.Shards, id)
		create := func() {
			c.replicas[id].command(&partition.CreatePartition{Key: partition.Key{Topic: t.ID, Partition: int32(p)}, Name: t.Name, Config: t.Config})
		}
		if c.holdBack {
			c.held = append(c.held, create)
		} else {
			create()
		}
	}
	c.topics[t.ID] = t
}

// settle adds the partitions that were held back.
func (c *fakeCluster) settle() {
	c.mu.Lock()
	held := c.held
	c.held, c.holdBack = nil, false
	c.mu.Unlock()
	for _, f := range held {
		f()
	}
}

func (c *fakeCluster) FindTopic(_ context.Context, name string) (*metadata.Topic, error) {
	if t, ok := c.find(name); ok {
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
	c.mu.Lock()
	defer c.mu.Unlock()
	t, ok := c.topics[id]
	if !ok {
		return metadata.ErrNotFound
	}
	delete(c.topics, id)
	for p, s := range t.Shards {
		c.replicas[s].command(&partition.DeletePartition{Key: partition.Key{Topic: id, Partition: int32(p)}})
	}
	return c.failWith
}

func (c *fakeCluster) AddPartitions(_ context.Context, id metadata.TopicID, total int, _ []metadata.BrokerID) (*metadata.Topic, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failWith != nil {
		return nil, c.failWith
	}
	t := *c.topics[id]
	t.Shards = slices.Clone(t.Shards)
	c.revision++
	t.Revision = c.revision
	c.grow(&t, total)
	return &t, nil
}

func (c *fakeCluster) AlterTopic(_ context.Context, id metadata.TopicID, revision int64, config map[string]string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	old, ok := c.topics[id]
	if !ok {
		return metadata.ErrNotFound
	}
	if old.Revision != revision {
		return metadata.ErrFenced
	}
	t := *old
	c.revision++
	t.Config, t.Revision = config, c.revision
	c.topics[id] = &t
	return c.failWith
}

func (c *fakeCluster) DynamicConfig(kind metadata.ConfigKind, name string) metadata.DynamicConfig {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d, ok := c.configs[string(kind)+"/"+name]; ok {
		return d
	}
	return metadata.DynamicConfig{Kind: kind, Name: name}
}

func (c *fakeCluster) DynamicConfigs(kind metadata.ConfigKind) []metadata.DynamicConfig {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []metadata.DynamicConfig
	for _, d := range c.configs {
		if d.Kind == kind {
			out = append(out, d)
		}
	}
	return out
}

func (c *fakeCluster) ConfigVersion() int64 { c.mu.Lock(); defer c.mu.Unlock(); return c.revision }

func (c *fakeCluster) AlterConfig(_ context.Context, d metadata.DynamicConfig) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := string(d.Kind) + "/" + d.Name
	if c.configs[key].Revision != d.Revision {
		return metadata.ErrFenced
	}
	c.revision++
	d.Revision = c.revision
	if c.configs == nil {
		c.configs = map[string]metadata.DynamicConfig{}
	}
	c.configs[key] = d
	if len(d.Config) == 0 {
		delete(c.configs, key)
	}
	return c.failWith
}

func (c *fakeCluster) TransferLeader(id metadata.ShardID, to metadata.BrokerID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaders[id] = to
}

// Nothing moves here: package cmd/broker has the tests in which something does.
func (c *fakeCluster) ShardOn(context.Context, []metadata.BrokerID) (metadata.ShardID, error) {
	return 0, controller.ErrAssignment
}

func (c *fakeCluster) Relocate(context.Context, *metadata.Topic, map[int32]metadata.ShardID) error {
	return controller.ErrAssignment
}

func (c *fakeCluster) Report() (controller.Report, bool) { return controller.Report{}, false }

func (c *fakeCluster) AllocateProducerID(context.Context) (int64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.producerID++
	return c.producerID, c.failWith
}

// fakeReplica applies each proposal at once, as one entry, to a real state.
type fakeReplica struct {
	mu       sync.Mutex
	set      *partition.Set
	index    uint64
	ticket   uint64
	lead     shard.Leadership
	payloads map[uint64][]byte
	cold     *fakeCold
	full     bool                   // Propose returns false
	refused  int                    // proposals for which there was no room
	lost     func() []shard.Outcome // if set, proposals are answered by it
	stalled  []*shard.Proposal
	stall    bool                        // proposals are kept unanswered
	behind   map[metadata.ReplicaID]bool // replicas that do not keep up
	discard  bool                        // payloads are not kept: for measurements
	scratch  []byte
	term     uint64
	// looked, if set, is called before each look at the state.
	looked func()
	// outOfSync is how many of three replicas are.
	outOfSync atomic.Int32
	// subscriber is the last one.
	subscriber atomic.Pointer[func(shard.Leadership)]
}

func newFakeReplica(id uint32) *fakeReplica {
	r := &fakeReplica{
		set: partition.NewSet(partition.Options{Shard: id}), index: partition.BootstrapIndex,
		lead: shard.Leadership{Leader: 100, Term: fakeTerm, Ready: true}, payloads: map[uint64][]byte{}, term: fakeTerm,
	}
	r.index++
	r.set.SkipEntry(r.index, fakeTerm)
	r.set.SetHW(r.index, true)
	return r
}

func (r *fakeReplica) Leadership() shard.Leadership { r.mu.Lock(); defer r.mu.Unlock(); return r.lead }
func (r *fakeReplica) ReadIndex(done func(error)) {
	if r.Leadership().Ready {
		done(nil)
		return
	}
	done(shard.ErrNotLeader)
}
func (r *fakeReplica) State() *partition.Set {
	if r.looked != nil {
		r.looked()
	}
	return r.set
}

func (r *fakeReplica) Subscribe(fn func(shard.Leadership)) func() {
	r.subscriber.Store(&fn)
	return func() { r.subscriber.CompareAndSwap(&fn, nil) }
}

func (r *fakeReplica) Copies() int { return 3 - int(r.outOfSync.Load()) }

func (r *fakeReplica) Follows(id metadata.ReplicaID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lead.Ready && !r.behind[id]
}

type fakePayload []byte

func (p fakePayload) Bytes() []byte { return p }
func (p fakePayload) Release()      {}

func (r *fakeReplica) Payload(index, _ uint64) (shard.PayloadView, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p, ok := r.payloads[index]
	if !ok {
		return nil, shard.ErrPayload
	}
	return fakePayload(p), nil
}

func (r *fakeReplica) command(cmd any) shard.Outcome {
	var out shard.Outcome
	r.apply(&shard.Proposal{Commands: []any{cmd}, Acks: shard.AcksAll, Done: func(o []shard.Outcome) { out = o[0] }})
	return out
}

func (r *fakeReplica) Propose(p *shard.Proposal) error {
	r.mu.Lock()
	full, lost, stall := r.full, r.lost, r.stall
	if full {
		r.refused++
	}
	if stall {
		r.stalled = append(r.stalled, p)
	}
	r.mu.Unlock()
	switch {
	case full && !r.Leadership().Ready:
		return shard.ErrNotLeader
	case full:
		return shard.ErrBusy
	case stall:
		return nil
	case lost != nil:
		p.Copied()
		p.Done(lost())
		return nil
	}
	r.apply(p)
	return nil
}

func (r *fakeReplica) Failed() error { return nil }

func (r *fakeReplica) apply(p *shard.Proposal) {
	r.mu.Lock()
	now := time.Now().UnixMilli()
	outcomes := make([]shard.Outcome, len(p.Commands))
	var waiters []int
	payload := r.scratch[:0]
	if !r.discard {
		payload = nil
	}
	for i, cmd := range p.Commands {
		var prep shard.Prepared
		r.ticket++
		payload, prep = r.set.Prepare(cmd, r.term, r.ticket, now, payload)
		outcomes[i] = shard.Outcome{Result: prep.Result, Err: prep.Err}
		if prep.Err == nil && !prep.Final {
			waiters = append(waiters, i)
		}
	}
	if p.Copied != nil {
		p.Copied()
	}
	if len(payload) > 0 {
		r.index++
		err := r.set.Apply(shard.Applied{Index: r.index, Term: r.term, Kind: shard.KindItems, TimeUnixMilli: now, Payload: payload}, func(item int, result any, err error) {
			outcomes[waiters[item]] = shard.Outcome{Result: result, Err: err}
		})
		if err != nil {
			panic(err)
		}
		if r.discard {
			r.scratch = payload
		} else {
			r.payloads[r.index] = payload
		}
		r.set.SetHW(r.index, true)
	}
	r.mu.Unlock()
	p.Done(outcomes)
}

// tier moves everything below the high watermark to the fake store.
func (r *fakeReplica) tier(t testing.TB, cold *fakeCold) {
	t.Helper()
	if rng, ok := r.set.Seal(1 << 40); ok {
		r.commit(t, cold, rng)
	}
}

// commit puts a sealed range into the fake store and commits it.
func (r *fakeReplica) commit(t testing.TB, cold *fakeCold, rng *partition.SealRange) {
	t.Helper()
	for _, sp := range rng.Partitions {
		for _, ref := range sp.Batches {
			r.mu.Lock()
			b := slices.Clone(r.payloads[ref.Index][ref.Pos : ref.Pos+ref.Len])
			r.mu.Unlock()
			cold.add(r.set.Manifest().Shard, sp.Ref, b, ref)
		}
	}
	row := format.SegmentRow{Key: fmt.Sprintf("s/%d", rng.First), FirstIndex: rng.First, LastIndex: rng.Last, Size: rng.Bytes, FooterLen: 64, Batches: 1, Records: 1}
	if out := r.command(&partition.TierSegment{Row: row}); out.Err != nil {
		t.Errorf("tiering commit: %v", out.Err)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := rng.First; i <= rng.Last; i++ {
		delete(r.payloads, i)
	}
}

// fakeCold is a store that holds batches in memory.
type fakeCold struct {
	mu    sync.Mutex
	m     map[coldKey][]coldBatch
	gate  chan struct{} // if set, reads wait for it
	reads int
	err   error
}

type coldKey struct {
	shard uint32
	ref   format.PartitionRef
}

type coldBatch struct {
	b   batch.Batch
	ref partition.TailRef
}

func newFakeCold() *fakeCold { return &fakeCold{m: map[coldKey][]coldBatch{}} }

func (c *fakeCold) add(shard uint32, ref format.PartitionRef, b []byte, row partition.TailRef) {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := coldKey{shard, ref}
	c.m[k] = append(c.m[k], coldBatch{b, row})
}

func (c *fakeCold) of(p index.Partition) []coldBatch {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.m[coldKey{p.Manifest.Shard, p.Ref}]
}

// ask is what every method does first: it waits, and fails, as it is told.
func (c *fakeCold) ask(ctx context.Context) error {
	c.mu.Lock()
	gate, err := c.gate, c.err
	c.reads++
	c.mu.Unlock()
	if gate != nil {
		select {
		case <-gate:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return err
}

func (*fakeCold) Ready(index.Partition, int64) bool { return false }

func (c *fakeCold) Read(ctx context.Context, r index.ReadRequest) (*index.Data, error) {
	if err := c.ask(ctx); err != nil {
		return nil, err
	}
	d := &index.Data{}
	minOne := r.MinOne
	for _, cb := range c.of(r.Partition) {
		if cb.ref.Last < r.Offset {
			continue
		}
		if cb.ref.First >= r.UpTo || d.Bytes+len(cb.b) > r.MaxBytes && !minOne {
			break
		}
		minOne = false
		half := len(cb.b) / 2 // batches may lie across blocks
		d.Pieces = append(d.Pieces, cb.b[:half], cb.b[half:])
		d.Bytes += len(cb.b)
		d.NextOffset = cb.ref.Last + 1
	}
	return d, nil
}

// each calls fn for what the partition's manifest knows of.
func (c *fakeCold) each(p index.Partition, from int64, fn func(offset, ts int64, epoch int32) bool) {
	for _, cb := range c.of(p) {
		if cb.ref.First >= p.TieredEnd {
			return
		}
		stop := false
		batch.Iterate(cb.b, func(rec batch.Record) bool {
			offset := cb.ref.First + int64(rec.OffsetDelta)
			if offset >= from && !fn(offset, rec.Timestamp, cb.ref.Epoch) {
				stop = true
			}
			return !stop
		})
		if stop {
			return
		}
	}
}

func (c *fakeCold) OffsetForTime(ctx context.Context, p index.Partition, from, ts int64) (index.Found, bool, error) {
	if err := c.ask(ctx); err != nil {
		return index.Found{}, false, err
	}
	var f index.Found
	ok := false
	c.each(p, from, func(offset, at int64, epoch int32) bool {
		if at >= ts {
			f, ok = index.Found{Offset: offset, Timestamp: at, Epoch: epoch}, true
		}
		return !ok
	})
	return f, ok, nil
}

func (c *fakeCold) MaxTimestamp(ctx context.Context, p index.Partition, from int64) (index.Found, bool, error) {
	if err := c.ask(ctx); err != nil {
		return index.Found{}, false, err
	}
	var f index.Found
	ok := false
	c.each(p, from, func(offset, at int64, epoch int32) bool {
		if !ok || at > f.Timestamp {
			f, ok = index.Found{Offset: offset, Timestamp: at, Epoch: epoch}, true
		}
		return true
	})
	return f, ok, nil
}

func (c *fakeCold) EpochEnd(ctx context.Context, p index.Partition, epoch int32) (int32, int64, bool, error) {
	if err := c.ask(ctx); err != nil {
		return -1, -1, false, err
	}
	found, end, ok := int32(-1), int64(-1), false
	c.each(p, 0, func(offset, _ int64, e int32) bool {
		if e <= epoch {
			found, end, ok = e, offset+1, true
		}
		return true
	})
	return found, end, ok, nil
}

// testServer is a server on loopback over fakes.
type testServer struct {
	*Server
	clients *clientLog
	t       testing.TB
	cluster *fakeCluster
	cold    *fakeCold
	addr    string
	logs    *wiretest.Log
}

// clientLog has what handlers keep for each connection.
type clientLog struct {
	mu  sync.Mutex
	all []*client
}

func (l *clientLog) add() *client {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, openClient())
	return l.all[len(l.all)-1]
}

func testConfig() Config {
	cfg := NewConfig(nil)
	cfg.QueuedMaxBytes = 256 << 20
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
	cold := newFakeCold()
	s, err := NewServer(withAccess(t, cfg), cluster, cluster, cold, cluster.coordinators, cluster.transactions)
	if err != nil {
		t.Fatal(err)
	}
	clients := &clientLog{}
	s.openClient = clients.add
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cluster.brokers[0].KafkaPort = int32(l.Addr().(*net.TCPAddr).Port)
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
	return &testServer{Server: s, clients: clients, t: t, cluster: cluster, cold: cold, addr: l.Addr().String(), logs: logs}
}

// checkNothingHeld checks that a closed server has given back whatever it charged
// and subscribed to.
func checkNothingHeld(t testing.TB, s *Server, cluster *fakeCluster) {
	t.Helper()
	if !s.wire.Idle() {
		t.Error("memory for requests or answers is not whole again")
	}
	if !s.fetch.polls.TryAcquire(maxPolls) {
		t.Error("memory for waiting fetches is not whole again")
	}
	if hot, cold := s.fetch.hotMemory.held(), s.fetch.coldReads.memory.held(); hot != 0 || cold != 0 {
		t.Errorf("answers still hold %d bytes from the tail and %d from the store", hot, cold)
	}
	if n, m := len(s.fetch.hotMemory.leaving), len(s.fetch.coldReads.memory.leaving); n+m+s.fetch.coldReads.running > 0 {
		t.Errorf("%d and %d answers are still on their way, %d cold reads run", n, m, s.fetch.coldReads.running)
	}
	for id, r := range cluster.replicas {
		if n := r.set.Status().Subscriptions; n != 0 {
			t.Errorf("shard %d still has %d subscriptions", id, n)
		}
	}
}

// rawClient speaks the protocol byte by byte.
type rawClient = wiretest.Client

var (
	dial         = wiretest.Dial
	eventually   = wiretest.Eventually
	closedByPeer = wiretest.ClosedByPeer
)

func ask[T kmsg.Response](w *rawClient, req kmsg.Request) T {
	w.T.Helper()
	return wiretest.Ask[T](w, req)
}

// produce appends a batch of one record.
func (r *fakeReplica) produce(t testing.TB, key partition.Key, value string) {
	t.Helper()
	b, info, err := batch.Gate(testBatch(batch.None, value), &batch.GateOptions{TimestampBeforeMax: -1, TimestampAfterMax: -1, Codec: batch.CodecProducer})
	if err != nil {
		t.Error(err)
	} else if out := r.command(&partition.Produce{Key: key, Batch: b, Info: info}); out.Err != nil {
		t.Error(out.Err)
	}
}

// oneReplica stands for every shard's.
type oneReplica struct{ r Replica }

func (o oneReplica) Replica(metadata.ShardID) (Replica, bool) { return o.r, true }

func keyOf(row *metadata.Topic) partition.Key { return partition.Key{Topic: row.ID} }
