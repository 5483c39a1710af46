package accord

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"thermocline/ingest/group"
	"thermocline/ingest/partition"
	"thermocline/ingest/txn"
	"thermocline/metadata"
	"thermocline/metadata/memory"
	"thermocline/wal/shard"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	brokers = 3
	shards  = 4
	// patience bounds waiting, in virtual time: longer than any pause here.
	patience = 5 * time.Minute
)

// world is three brokers with an Accord each, and what they speak about: shards, which
// one of them leads, and coordinators that say yes. Network, brokers and shards are held
// up as the test wants.
type world struct {
	t      *testing.T
	meta   *memory.Store
	fence  metadata.Guard
	view   *metadata.View
	shards []*fakeShard // from shard 1 on
	nodes  []*node      // from replica 1 on

	mu sync.Mutex
	// lose tells whether an answer is lost.
	lose func() bool
	// hung brokers answer nobody, and delay is how long a question takes, there and back.
	hung  map[metadata.ReplicaID]bool
	delay func() time.Duration
	// joins and groups are what coordinators were asked: by id, and by group and number.
	joins  map[string]int
	groups map[string]bool
	// groupsFail is what coordinators of groups answer.
	groupsFail int16
}

type node struct {
	*Accord
	w    *world
	self metadata.ReplicaID
}

// bubble runs fn with a world under virtual time.
func bubble(t *testing.T, fn func(t *testing.T, w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, meta: memory.New(), hung: map[metadata.ReplicaID]bool{}, joins: map[string]int{}, groups: map[string]bool{}}
		w.found(t.Context())
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		for i := range brokers {
			n := &node{w: w, self: metadata.ReplicaID(i + 1)}
			n.Accord = New(Options{
				View: w.view, Store: w.meta, Self: n.self, Replica: n.replica, Transactions: n.join, Groups: n.endGroup, Ask: n.ask,
				Logger: slog.New(slog.DiscardHandler),
			})
			w.nodes = append(w.nodes, n)
			running.Go(func() { n.Run(ctx) })
		}
		fn(t, w)
		for _, s := range w.shards {
			s.stick(false)
		}
		stop()
		running.Wait()
		w.view.Close()
		synctest.Wait()
	})
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// found writes the cluster's rows: topics "a" and "b" with a partition in each shard.
func (w *world) found(ctx context.Context) {
	lease, err := w.meta.Lease(ctx, 1000*time.Hour)
	w.must(err)
	fence, err := metadata.Campaign(ctx, w.meta, 1, lease.ID)
	w.must(err)
	w.fence = fence
	var rows []metadata.Shard
	var ids []metadata.ShardID
	for i := range shards {
		row := metadata.Shard{ID: metadata.ShardID(i + 1), Home: metadata.BrokerID(i%brokers + 1)}
		for b := range brokers {
			row.Replicas = append(row.Replicas, metadata.Replica{ID: metadata.ReplicaID(b + 1), Broker: metadata.BrokerID(b + 1)})
		}
		rows, ids = append(rows, row), append(ids, row.ID)
		w.shards = append(w.shards, &fakeShard{leader: metadata.ReplicaID(i%brokers + 1), has: map[partition.Key]bool{}, ended: map[string]bool{}, markers: map[string]int{}})
	}
	_, err = metadata.CreateShards(ctx, w.meta, fence, rows)
	w.must(err)
	_, err = metadata.CreateCoordinators(ctx, w.meta, fence, ids)
	w.must(err)
	for _, name := range []string{"a", "b"} {
		w.create(ctx, name, ids)
	}
	w.view, err = metadata.OpenView(ctx, w.meta, metadata.ViewOptions{})
	w.must(err)
}

func idOf(name string) (id metadata.TopicID) {
	copy(id[:], name)
	return id
}

func (w *world) create(ctx context.Context, name string, ids []metadata.ShardID) {
	_, err := metadata.CreateTopic(ctx, w.meta, metadata.Topic{Name: name, ID: idOf(name), Shards: ids, ReplicationFactor: brokers})
	w.must(err)
	for i, id := range ids {
		w.shards[id-1].has[partition.Key{Topic: idOf(name), Partition: int32(i)}] = true
	}
}

// lead moves a shard; 0: nobody leads.
func (w *world) lead(id metadata.ShardID, to metadata.ReplicaID) {
	w.shards[id-1].lead(to)
	for _, n := range w.nodes {
		n.LeadersChanged(shard.Leadership{})
	}
}

// with changes how the world behaves.
func (w *world) with(fn func(*world)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fn(w)
}

// ask is the network.
func (n *node) ask(ctx context.Context, to metadata.ReplicaID, question []byte) ([]byte, error) {
	n.w.mu.Lock()
	hung, delay, lose := n.w.hung[to] || n.w.hung[n.self], time.Duration(0), false
	if n.w.delay != nil {
		delay = n.w.delay()
	}
	if n.w.lose != nil {
		lose = n.w.lose()
	}
	n.w.mu.Unlock()
	answer := make(chan []byte, 1)
	if !hung {
		go n.w.nodes[to-1].Hear(uint64(n.self), slices.Clone(question), func(b []byte) { answer <- b })
	}
	select {
	case b := <-answer:
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if lose {
			return nil, fmt.Errorf("the answer is lost")
		}
		return b, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (n *node) replica(id metadata.ShardID) (Replica, bool) {
	return &fakeReplica{fakeShard: n.w.shards[id-1], self: n.self}, true
}

// coordinates tells whether this broker coordinates a key.
func (n *node) coordinates(key string) *kerr.Error {
	at := n.w.shards[metadata.CoordinatorSlot(key, shards)]
	at.mu.Lock()
	defer at.mu.Unlock()
	if at.leader != n.self {
		return kerr.NotCoordinator
	}
	return nil
}

// join is the coordinator of transactions here: everybody takes part in number 7.
func (n *node) join(id string, c txn.Call) *kerr.Error {
	if err := n.coordinates(id); err != nil {
		return err
	}
	n.w.with(func(w *world) { w.joins[id]++ })
	c.Joined(txn.Joined{Number: 7, Partitions: make([]*kerr.Error, len(c.Join.Partitions))})
	return nil
}

// endGroup is the coordinator of groups here.
func (n *node) endGroup(name string, c group.Call) *kerr.Error {
	if err := n.coordinates(name); err != nil {
		return err
	}
	r := c.Request.(*group.EndTransaction)
	resp := kmsg.NewPtrEndTxnResponse()
	n.w.with(func(w *world) {
		resp.ErrorCode = w.groupsFail
		w.groups[fmt.Sprint(r.Group, r.ProducerID, r.Number, r.Commit)] = w.groupsFail == 0
	})
	c.Reply(resp)
	return nil
}

// fakeShard is a shard that all brokers have.
type fakeShard struct {
	mu        sync.Mutex
	leader    metadata.ReplicaID
	has       map[partition.Key]bool
	ended     map[string]bool // transactions, by partition
	markers   map[string]int  // the same, and how often they were written
	proposals int
	last      *shard.Proposal
	refuse    error // the outcome of markers where there is a partition
	stuck     bool
	held      []func()
	// removed has the replicas that Raft has let go, each with the last leader that it knew.
	removed map[metadata.ReplicaID]metadata.ReplicaID
}

func (s *fakeShard) lead(to metadata.ReplicaID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leader = to
}

// stick has proposals wait, or lets them go on.
func (s *fakeShard) stick(stuck bool) {
	s.mu.Lock()
	held := s.held
	s.stuck, s.held = stuck, nil
	s.mu.Unlock()
	for _, f := range held {
		f()
	}
}

// fakeReplica is one broker's replica of it.
type fakeReplica struct {
	*fakeShard
	self metadata.ReplicaID
}

var noPartitions = partition.NewSet(partition.Options{Shard: 1})

func (r *fakeReplica) State() *partition.Set { return noPartitions }

func (r *fakeReplica) Leadership() shard.Leadership {
	r.mu.Lock()
	defer r.mu.Unlock()
	if last, removed := r.removed[r.self]; removed {
		return shard.Leadership{Leader: shard.ReplicaID(last), Stale: true}
	}
	return shard.Leadership{Leader: shard.ReplicaID(r.leader), Ready: r.leader == r.self}
}

func (r *fakeReplica) Propose(p *shard.Proposal) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.leader != r.self {
		return shard.ErrNotLeader
	}
	r.proposals++
	r.last = p
	if r.stuck {
		r.held = append(r.held, func() { r.apply(p) })
		return nil
	}
	go r.apply(p)
	return nil
}

func (r *fakeReplica) apply(p *shard.Proposal) {
	out := make([]shard.Outcome, len(p.Commands))
	r.mu.Lock()
	for i, c := range p.Commands {
		e := c.(*partition.EndTransaction)
		name := fmt.Sprint(e.Key, e.ProducerID, e.Number, e.Commit)
		switch {
		case !r.has[e.Key]:
			out[i].Err = partition.ErrUnknownPartition
		case r.refuse != nil:
			out[i].Err = r.refuse
		case !r.ended[name]:
			r.ended[name] = true
			r.markers[name]++
		}
	}
	r.mu.Unlock()
	p.Done(out)
}

// telling is an End that is under way, and who has been told.
type telling struct {
	end    txn.End
	ctx    context.Context
	cancel context.CancelFunc

	mu         sync.Mutex
	partitions map[txn.Partition]int
	groups     map[string]int
	all        chan struct{}
}

// tell has a node tell the end of a transaction.
func (n *node) tell(e txn.End) *telling {
	g := &telling{end: e, partitions: map[txn.Partition]int{}, groups: map[string]int{}, all: make(chan struct{})}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	n.Tell(g.ctx, e, func(partitions []txn.Partition, groups []string) {
		g.mu.Lock()
		defer g.mu.Unlock()
		for _, p := range partitions {
			g.partitions[p]++
		}
		for _, name := range groups {
			g.groups[name]++
		}
		if len(g.partitions) == len(e.Partitions) && len(g.groups) == len(e.Groups) {
			close(g.all) // twice: somebody was told of twice
		}
	})
	return g
}

func (g *telling) await(t *testing.T) {
	t.Helper()
	defer g.cancel()
	select {
	case <-g.all:
	case <-time.After(patience):
		g.mu.Lock()
		defer g.mu.Unlock()
		t.Fatalf("of %d partitions and %d groups so many were told: %v, %v", len(g.end.Partitions), len(g.end.Groups), g.partitions, g.groups)
	}
}

// everywhere are a topic's partitions.
func everywhere(topic string) (all []txn.Partition) {
	for i := range shards {
		all = append(all, txn.Partition{Topic: idOf(topic), Name: topic, Partition: int32(i)})
	}
	return all
}

// random is a source of chance that several goroutines use.
type random struct {
	mu sync.Mutex
	r  *rand.Rand
}

func newRandom(seed uint64) *random { return &random{r: rand.New(rand.NewPCG(seed, 1))} }

func (r *random) n(n int) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.r.IntN(n)
}
