package replacement

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"thermocline/ingest/partition"
	"thermocline/ingest/replica"
	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/transport"
	"thermocline/wal/vfs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const testShard = metadata.ShardID(1)

// world is one shard, its metadata, and brokers that have nothing else in common.
type world struct {
	t        *testing.T
	meta     *metadatamemory.Store
	view     *metadata.View
	fence    metadata.Guard
	nodes    map[metadata.ReplicaID]*node
	addrs    map[uint64]string // of all replicas that there will be
	away     atomic.Bool       // the metadata, for who carries plans out
	replaced atomic.Int32
	// uploads counts those of the tail, and lateUploads those with a new replica in the shard.
	uploads, lateUploads atomic.Int32
}

// node is what a broker has of its shards, with a log in memory.
type node struct {
	*replica.Replicas
	*Replacer
	stop func()
}

// awayStore is the metadata as a Replacer sees it.
type awayStore struct {
	metadata.Store
	w *world
}

func (s awayStore) Get(ctx context.Context, key string) (metadata.Row, error) {
	if s.w.away.Load() {
		return metadata.Row{}, metadata.ErrUnavailable
	}
	return s.Store.Get(ctx, key)
}

// newWorld makes a shard whose replicas are on brokers 1 to n, and starts them.
func newWorld(t *testing.T, n int) *world {
	t.Helper()
	ctx := t.Context()
	w := &world{t: t, meta: metadatamemory.New(), nodes: map[metadata.ReplicaID]*node{}, addrs: map[uint64]string{}}
	lease, err := w.meta.Lease(ctx, time.Hour)
	w.must(err)
	w.fence, err = metadata.Campaign(ctx, w.meta, 1, lease.ID)
	w.must(err)
	row := metadata.Shard{ID: testShard, Home: 1}
	for i := range n {
		row.Replicas = append(row.Replicas, on(i+1))
	}
	_, err = metadata.CreateShards(ctx, w.meta, w.fence, []metadata.Shard{row})
	w.must(err)
	w.view, err = metadata.OpenView(ctx, w.meta, metadata.ViewOptions{})
	w.must(err)
	t.Cleanup(w.view.Close)
	var starting []net.Listener
	for i := range n + 1 { // one more, which is to join
		l, err := net.Listen("tcp", "127.0.0.1:0")
		w.must(err)
		starting = append(starting, l)
		id := on(i + 1).ID
		if i == n {
			id = joining
		}
		w.addrs[uint64(id)] = l.Addr().String()
	}
	for i, l := range starting {
		if i < n {
			w.start(on(i+1), l)
			continue
		}
		w.must(l.Close())
	}
	t.Cleanup(func() {
		for _, n := range w.nodes {
			n.stop()
		}
	})
	return w
}

// joining is the replica that has no place yet.
const joining = metadata.ReplicaID(99)

// on is the first replica of a broker.
func on(broker int) metadata.Replica {
	return metadata.Replica{ID: metadata.ReplicaID(10 + broker), Broker: metadata.BrokerID(broker)}
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// join starts the replica that is to have a place.
func (w *world) join(broker int) {
	w.t.Helper()
	l, err := net.Listen("tcp", w.addrs[uint64(joining)])
	w.must(err)
	w.start(metadata.Replica{ID: joining, Broker: metadata.BrokerID(broker)}, l)
}

func (w *world) start(at metadata.Replica, l net.Listener) {
	w.t.Helper()
	fs, bufs := vfs.NewMem(uint64(at.ID)), shard.NewBuffers(1<<20, false)
	log, recovered, err := wal.Open(fs, "wal", wal.Options{FileBytes: 1 << 20, MaxBytes: 16 << 20})
	w.must(err)
	writer := wal.NewWriter(log)
	var peers atomic.Pointer[transport.Transport]
	replicas := replica.New(replica.Options{
		Broker: at.Broker, Replica: at.ID, View: w.view, Store: w.meta, Log: writer, FS: fs, Dir: "wal", Recovered: recovered,
		Send: func(m *transport.Message) { peers.Load().Send(m) }, Buffers: bufs,
		First: func(_ context.Context, id metadata.ShardID) (shard.First, error) {
			return shard.EmptyFirst(partition.NewSet(partition.Options{Shard: uint32(id)})), nil
		},
		Logger: slog.New(slog.DiscardHandler),
	})
	p, err := transport.New(transport.Options{
		ClusterID: "c", Replica: uint64(at.ID), Listener: l, Secrets: [][]byte{[]byte("secret")}, Handler: replicas, Buffers: bufs,
		Members: func(id uint64) (transport.Member, bool) {
			return transport.Member{Addr: w.addrs[id]}, w.addrs[id] != ""
		},
	})
	w.must(err)
	peers.Store(p)
	n := &node{Replicas: replicas, Replacer: New(Options{
		Replicas: replicas, View: w.view, Store: awayStore{w.meta, w}, Replaced: func() { w.replaced.Add(1) }, Logger: slog.New(slog.DiscardHandler),
		UploadTail: func(ctx context.Context, _ metadata.ShardID) { w.noteUpload(ctx, replicas) },
	})}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{}, 2)
	go func() { replicas.Run(ctx); ended <- struct{}{} }()
	go func() { n.Replacer.Run(ctx); ended <- struct{}{} }()
	n.stop = func() {
		cancel()
		<-ended
		<-ended
		replicas.Close(context.Background())
		if err := errors.Join(p.Close(), writer.Close()); err != nil {
			w.t.Error(err)
		}
	}
	w.nodes[at.ID] = n
}

// end stops a replica for good.
func (w *world) end(id metadata.ReplicaID) {
	w.nodes[id].stop()
	delete(w.nodes, id)
}

func (w *world) plan(p metadata.Replacement) {
	w.t.Helper()
	row, err := metadata.GetShard(w.t.Context(), w.meta, testShard)
	w.must(err)
	w.must(metadata.PlanReplacement(w.t.Context(), w.meta, w.fence, row, p))
}

// until polls for a condition; the error says what is still missing.
func (w *world) until(check func() error) {
	w.t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(time.Minute); ; <-tick.C {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			w.t.Fatal(err)
		}
	}
}

// voters asks the shard's leader who has a vote.
func (w *world) voters() (ids []metadata.ReplicaID, err error) {
	for _, n := range w.nodes {
		if r, ok := n.Get(testShard); ok && r.Leadership().Ready {
			st, err := r.Status(w.t.Context())
			for _, id := range st.Voters {
				ids = append(ids, metadata.ReplicaID(id))
			}
			return ids, err
		}
	}
	return nil, errors.New("the shard has no leader")
}

// has is nil once row and Raft agree on the shard's replicas, and nothing is planned.
func (w *world) has(want ...metadata.ReplicaID) func() error {
	return func() error {
		row, err := metadata.GetShard(w.t.Context(), w.meta, testShard)
		if err != nil {
			return err
		}
		var named []metadata.ReplicaID
		for _, r := range row.Replicas {
			named = append(named, r.ID)
		}
		voters, err := w.voters()
		slices.Sort(named)
		slices.Sort(voters)
		if err != nil || row.Replacing != nil || !slices.Equal(named, want) || !slices.Equal(voters, want) {
			return fmt.Errorf("expected replicas %v, found %v in the row, planned %+v, voters %v, %v", want, named, row.Replacing, voters, err)
		}
		return nil
	}
}

// write has the shard's leader take a command, which the others are to have too.
func (w *world) write(topic byte) {
	w.t.Helper()
	w.until(func() error {
		for _, n := range w.nodes {
			if r, ok := n.Get(testShard); ok && r.Leadership().Ready {
				_, err := shard.DoOne(w.t.Context(), r.Runner, shard.ClassClient, 0, &partition.CreatePartition{Key: partition.Key{Topic: metadata.TopicID{topic}}, Name: fmt.Sprint(topic)})
				return err
			}
		}
		return errors.New("the shard has no leader")
	})
}

// holds is nil once a replica has what was written.
func (w *world) holds(id metadata.ReplicaID, topic byte) func() error {
	return func() error {
		if r, ok := w.nodes[id].Get(testShard); ok {
			if _, ok := r.State().View(partition.Key{Topic: metadata.TopicID{topic}}); ok {
				return nil
			}
		}
		return fmt.Errorf("%v does not have topic %d", id, topic)
	}
}

// A replica that is gone for good is replaced: the new one has its vote, what was
// written, and its place in the row; that is counted once.
func TestReplaced(t *testing.T) {
	w := newWorld(t, 3)
	w.write(1)
	w.end(on(3).ID)
	w.join(3)
	w.plan(metadata.Replacement{Old: on(3), New: metadata.Replica{ID: joining, Broker: 3}})
	w.until(w.has(on(1).ID, on(2).ID, joining))
	w.until(w.holds(joining, 1))
	w.until(func() error { // the leader has forgotten the plan
		for id, n := range w.nodes {
			if st := n.Replacer.Status(testShard); st != nil {
				return fmt.Errorf("%v is still about %+v", id, st)
			}
		}
		return nil
	})
	if n := w.replaced.Load(); n != 1 {
		t.Errorf("one replica was replaced, and %d are counted", n)
	}
}

// A replica more takes nobody's place, and counts as no replacement.
func TestAdded(t *testing.T) {
	w := newWorld(t, 1)
	w.write(1)
	w.join(2)
	w.plan(metadata.Replacement{New: metadata.Replica{ID: joining, Broker: 2}})
	w.until(w.has(on(1).ID, joining))
	w.until(w.holds(joining, 1))
	if n := w.replaced.Load(); n != 0 {
		t.Errorf("%d replacements are counted", n)
	}
}

// While the metadata cannot be asked, an old plan changes nobody's vote, and /status
// tells why; then it is carried out.
func TestNothingChangesWithoutTheMetadata(t *testing.T) {
	w := newWorld(t, 3)
	w.write(1)
	w.away.Store(true)
	w.end(on(3).ID)
	w.join(3)
	w.plan(metadata.Replacement{Old: on(3), New: metadata.Replica{ID: joining, Broker: 3}})
	w.until(func() error {
		for _, n := range w.nodes {
			if st := n.Replacer.Status(testShard); st != nil && st.Error != "" {
				return nil
			}
		}
		return errors.New("no leader says that it cannot go on")
	})
	voters, err := w.voters()
	if slices.Contains(voters, joining) {
		t.Errorf("voters %v, %v: changed by a plan that may have been taken back", voters, err)
	}
	w.away.Store(false)
	w.until(w.has(on(1).ID, on(2).ID, joining))
}

// What Raft has stands: a change that was carried out, and whose end nobody wrote
// before the next plan, is not taken back by it.
func TestWhatRaftHasStands(t *testing.T) {
	first, second := on(1), on(2)
	now := metadata.Replica{ID: 22, Broker: 2} // took the place of the second
	c := metadata.NewCluster(metadata.ClusterInfo{}, []*metadata.Broker{{ID: 1, Replica: first.ID}, {ID: 2, Replica: now.ID}}, nil, nil)
	for _, tc := range []struct {
		name   string
		voters []uint64
		want   metadata.Replica
	}{
		{"carried out", []uint64{uint64(first.ID), uint64(now.ID)}, now},
		{"not begun", []uint64{uint64(first.ID), uint64(second.ID)}, second},
		{"both have a vote", []uint64{uint64(first.ID), uint64(second.ID), uint64(now.ID)}, second},
	} {
		if got := standing([]metadata.Replica{first, second}, tc.voters, c); got[0] != first || got[1] != tc.want {
			t.Errorf("%s: expected %v and %v, found %v", tc.name, first, tc.want, got)
		}
	}
}
