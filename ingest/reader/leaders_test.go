package reader

import (
	"context"
	"io"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"go.uber.org/goleak"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/wal/transport"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// shards is the state of all shards that a broker has.
type shards struct {
	mu       sync.Mutex
	led      bool
	shard    metadata.ShardID // the one that it may lead
	hangs    chan struct{}    // if set, answers wait for it
	manifest *format.Manifest
	views    map[partition.Key]partition.View

	transactional atomic.Bool
	old           atomic.Bool // the broker knows the first version alone
	// between is called once, after a look at a partition.
	between func()
}

func (s *shards) Manifest() *format.Manifest { s.mu.Lock(); defer s.mu.Unlock(); return s.manifest }

func (s *shards) Transactional() bool { return s.transactional.Load() }

func (s *shards) View(k partition.Key) (partition.View, bool) {
	s.mu.Lock()
	v, ok := s.views[k]
	v.Manifest = s.manifest
	between := s.between
	s.between = nil
	hangs := s.hangs
	s.mu.Unlock()
	if hangs != nil {
		<-hangs
	}
	if between != nil {
		between()
	}
	return v, ok
}

func (s *shards) put(k partition.Key, v partition.View) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.views[k] = v
}

// lead has the broker lead, or not, with another manifest.
func (s *shards) lead(led bool, tiered uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.led, s.manifest = led, &format.Manifest{Shard: 1, TieredIndex: tiered}
}

// nobody takes no messages.
type nobody struct{}

func (nobody) Receive(*transport.Inbound)                          {}
func (nobody) ReceiveSnapshot(*transport.Inbound, io.Reader) error { return io.EOF }
func (nobody) Unreachable(uint32, uint64)                          {}
func (nobody) SnapshotSent(uint32, uint64, error)                  {}
func (nobody) Get(n int) []byte                                    { return make([]byte, n) }
func (nobody) Put([]byte)                                          {}

// world is a reader (replica 9) and two brokers with shards, 1 and 2.
type world struct {
	t       *testing.T
	store   *memory.Store
	view    *metadata.View
	leaders *Leaders
	brokers [2]*shards
	peers   [2]*transport.Transport
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, store: memory.New()}
	ctx := t.Context()
	var err error
	if w.view, err = metadata.OpenView(ctx, w.store, metadata.ViewOptions{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.view.Close)
	members := func(id uint64) (transport.Member, bool) {
		for _, b := range w.view.Cluster().Brokers {
			if uint64(b.Replica) == id {
				return transport.Member{Addr: b.PeerAddr}, true
			}
		}
		return transport.Member{}, id == 9
	}
	o := transport.Options{ClusterID: "test", Members: members, Secrets: [][]byte{[]byte("of this test")}}
	for i := range w.brokers {
		s := &shards{shard: 1, views: map[partition.Key]partition.View{}}
		s.lead(i == 0, 1)
		w.brokers[i] = s
		answers := &Answers{
			Led: func(id metadata.ShardID) (State, bool) {
				s.mu.Lock()
				defer s.mu.Unlock()
				return s, s.led && id == s.shard
			},
			ProducerIDs: func() (int64, bool) { return 5000, true },
		}
		at := o
		at.Replica, at.Handler, at.Buffers, at.Answer = uint64(i+1), nobody{}, nobody{}, func(_ uint64, q []byte) []byte {
			if s.old.Load() && len(q) > 0 && q[0] != firstVersion {
				return []byte{firstVersion}
			}
			return answers.To(q)
		}
		if at.Listener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
			t.Fatal(err)
		}
		if w.peers[i], err = transport.New(at); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = w.peers[i].Close() })
		r, err := metadata.Register(ctx, w.store, metadata.RegisterOptions{Broker: metadata.Broker{
			ID: metadata.BrokerID(i + 1), Replica: metadata.ReplicaID(i + 1), PeerAddr: at.Listener.Addr().String(),
		}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = r.Close(context.Background()) })
	}
	w.hint(1, 1)
	o.Replica = 9
	w.leaders = NewLeaders(Options{View: w.view, Lines: o, Logger: slog.New(slog.DiscardHandler)})
	running, stop := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() { w.leaders.Run(running) })
	t.Cleanup(func() { stop(); done.Wait() })
	if err := w.view.WaitFor(ctx, func() bool { return len(w.view.Cluster().Brokers) == 2 }); err != nil {
		t.Fatal(err)
	}
	return w
}

// hint says who leads the shard.
func (w *world) hint(b metadata.BrokerID, term uint64) {
	if err := metadata.WriteHint(w.t.Context(), w.store, metadata.LeaderHint{Shard: 1, Broker: b, Term: term}); err != nil {
		w.t.Fatal(err)
	}
}

// look asks until the leader answers: its line may be new.
func (w *world) look(keys ...partition.Key) []*partition.View {
	w.t.Helper()
	places := make([]Place, len(keys))
	for i, k := range keys {
		places[i] = Place{Shard: 1, Key: k, From: -1}
	}
	return w.lookAt(places...)
}

func (w *world) lookAt(places ...Place) []*partition.View {
	w.t.Helper()
	for ctx := w.t.Context(); ctx.Err() == nil; {
		if views := w.leaders.Look(ctx, places); len(views) == 0 || views[0] != nil {
			return views
		}
	}
	w.t.Fatal("nobody answers")
	return nil
}

// Bounds are those of the moment at which they are asked for, and go with the
// manifest of that moment, whoever leads.
func TestLook(t *testing.T) {
	w := newWorld(t)
	here, missing := partition.Key{Topic: metadata.TopicID{1}, Partition: 3}, partition.Key{Topic: metadata.TopicID{2}}
	first, second := w.brokers[0], w.brokers[1]
	first.put(here, partition.View{Ref: 7, LogStart: 5, TieredEnd: 50, HW: 60, LSO: 59, Epoch: 4, Config: map[string]string{"cleanup.policy": "compact"}})
	views := w.look(here, missing, here)
	if v := views[0]; v.Key != here || v.Ref != 7 || v.LogStart != 5 || v.TieredEnd != 50 || v.HW != 60 || v.LSO != 59 || v.Epoch != 4 || !v.MayHaveGaps() || v.Manifest.TieredIndex != 1 {
		t.Errorf("found %+v", v)
	}
	if v := views[1]; v == nil || v.TieredEnd != 0 || v.Manifest != nil {
		t.Errorf("a partition that the shard does not have: found %+v", v)
	}
	if views := w.leaders.Look(t.Context(), []Place{{Shard: 1, Key: here}, {Shard: 2, Key: here}}); views[0] == nil || views[1] != nil {
		t.Errorf("with a shard that nobody leads: found %v", views)
	}
	if views[2].Ref != 7 || views[2].Manifest != views[0].Manifest {
		t.Errorf("asked for twice: found %+v", views[2])
	}
	again := w.look(here)[0]
	if again.Manifest != views[0].Manifest {
		t.Error("a manifest that has not changed was sent again")
	}

	// A segment is committed between two looks at the leader's partitions.
	first.mu.Lock()
	first.between = func() { first.lead(true, 2) }
	first.mu.Unlock()
	for i, v := range w.look(here, here) {
		if v.Manifest.TieredIndex != 2 {
			t.Errorf("partition %d goes with the manifest of index %d", i, v.Manifest.TieredIndex)
		}
	}

	// Another broker takes over while nobody can write it into the metadata.
	second.put(here, partition.View{Ref: 7, LogStart: 51, Epoch: 6})
	second.lead(true, 5)
	first.lead(false, 9)
	if v := w.look(here)[0]; v.LogStart != 51 {
		t.Errorf("led by another broker than the metadata say: found %+v", v)
	}
	if at, ok := w.leaders.Leader(1); !ok || at.Broker != 2 || at.Term != 6 {
		t.Errorf("consumers of the tail are sent to %+v", at)
	}
	second.lead(false, 5)
	first.lead(true, 2)
	w.look(here)

	// Another broker takes over: it is found as soon as the metadata name it.
	second.put(here, partition.View{Ref: 7, LogStart: 55, TieredEnd: 58, HW: 60})
	second.lead(true, 3)
	first.lead(false, 9)
	looked := make(chan *partition.View)
	go func() { looked <- w.look(here)[0] }()
	w.hint(2, 2)
	if v := <-looked; v.LogStart != 55 || v.Manifest.TieredIndex != 3 {
		t.Errorf("after a change of leaders: found %+v", v)
	}
}

// TestLeaderThatHangs: one broker that takes questions and answers none keeps nobody
// from what the others say, nor from the one that leads in its place.
func TestLeaderThatHangs(t *testing.T) {
	w := newWorld(t)
	key := partition.Key{Topic: metadata.TopicID{1}}
	first, second := w.brokers[0], w.brokers[1]
	first.put(key, partition.View{Ref: 7, TieredEnd: 50})
	second.put(key, partition.View{Ref: 8, TieredEnd: 60})
	w.look(key)
	second.mu.Lock()
	second.led, second.shard = true, 2
	second.mu.Unlock()
	if err := metadata.WriteHint(t.Context(), w.store, metadata.LeaderHint{Shard: 2, Broker: 2, Term: 1}); err != nil {
		t.Fatal(err)
	}
	if err := w.view.WaitFor(t.Context(), func() bool { _, ok := w.view.Cluster().Leader(2); return ok }); err != nil {
		t.Fatal(err)
	}
	free := make(chan struct{})
	t.Cleanup(func() { close(free) })
	first.mu.Lock()
	first.hangs = free
	first.mu.Unlock()
	found := func(of int, places ...Place) bool {
		for range 4 { // the machine may be busy
			ctx, cancel := context.WithTimeout(t.Context(), lookWait*2/3)
			heard := w.leaders.Look(ctx, places)[of] != nil
			if cancel(); heard {
				return true
			}
		}
		return false
	}
	if !found(1, Place{Shard: 1, Key: key}, Place{Shard: 2, Key: key}) {
		t.Error("the leader of another partition hangs: nothing is heard of this one")
	}
	second.mu.Lock()
	second.shard = 1
	second.mu.Unlock()
	if !found(0, Place{Shard: 1, Key: key}) {
		t.Error("another broker leads in place of one that hangs, and is not asked")
	}
}

// Fetches that come while a question is under way share the next one.
func TestQuestionsAreShared(t *testing.T) {
	w := newWorld(t)
	key := partition.Key{Topic: metadata.TopicID{1}}
	first := w.brokers[0]
	first.put(key, partition.View{Ref: 7, TieredEnd: 50})
	w.look(key)
	busy, free := make(chan struct{}), make(chan struct{})
	first.mu.Lock()
	first.between = func() { close(busy); <-free }
	first.mu.Unlock()
	var looks sync.WaitGroup
	looks.Go(func() { w.look(key) })
	<-busy
	in := w.peers[0].Stats().Peers[0].FramesIn
	for range 100 {
		looks.Go(func() { w.look(key) })
	}
	line := func() *line { w.leaders.mu.Lock(); defer w.leaders.mu.Unlock(); return w.leaders.lines[1] }()
	for queued := 0; queued < 100; { // all are there
		line.mu.Lock()
		queued = len(line.queue)
		line.mu.Unlock()
		runtime.Gosched()
	}
	close(free)
	looks.Wait()
	if asked := w.peers[0].Stats().Peers[0].FramesIn - in; asked > 10 {
		t.Errorf("100 fetches at the same time made %d questions", asked)
	}
}

func TestProducerIDsAndLoss(t *testing.T) {
	w := newWorld(t)
	w.look()
	for ctx := t.Context(); ; {
		id, err := w.leaders.ProducerIDs(ctx)
		if err == nil && id == 5000 {
			break
		}
		if ctx.Err() != nil {
			t.Fatal(err)
		}
	}
	for i := range w.peers { // nobody is left
		if err := w.peers[i].Close(); err != nil {
			t.Fatal(err)
		}
	}
	if views := w.leaders.Look(t.Context(), []Place{{Shard: 1}}); views[0] != nil {
		t.Errorf("without brokers: found %+v", views[0])
	}
	if _, err := w.leaders.ProducerIDs(t.Context()); err == nil {
		t.Error("without brokers: expected an error, found ids")
	}
}

// What waits for a broker that hangs is bounded, and who is too many does not wait.
func TestFewWaitForABrokerThatHangs(t *testing.T) {
	n := &line{wake: make(chan struct{}, 1)}
	for range mostAsks {
		n.enqueue(newAsk())
	}
	a := newAsk()
	n.enqueue(a)
	select {
	case <-a.done:
	default:
		t.Error("one more waits")
	}
	if len(n.queue) != mostAsks || a.views != nil {
		t.Errorf("%d wait, and the last was told %v", len(n.queue), a.views)
	}
}

// Who reads committed records is told of the aborted ones that only the leader's state
// knows of. A broker of the time before transactions has none, and a reader of that time
// is sent away.
func TestAbortedTransactions(t *testing.T) {
	w := newWorld(t)
	key, leader := partition.Key{Topic: metadata.TopicID{1}}, w.brokers[0]
	list := []format.AbortedTransaction{{ProducerID: 8, FirstOffset: 10, LastOffset: 70}, {ProducerID: 9, FirstOffset: 45, LastOffset: 71}, {ProducerID: 8, FirstOffset: 72, LastOffset: 75}}
	v := partition.View{Ref: 7, TieredEnd: 50, HW: 80, LSO: 80}
	v.SetAborted(list)
	leader.put(key, v)
	leader.transactional.Store(true)
	views := w.lookAt(Place{Shard: 1, Key: key, From: 20}, Place{Shard: 1, Key: key, From: -1})
	if got := views[0].Aborted(20, 50); !slices.Equal(got, list[:2]) {
		t.Errorf("expected %v, found %v", list[:2], got)
	}
	if got := views[1].Aborted(0, 50); len(got) > 0 {
		t.Errorf("found %v, which nobody has asked for", got)
	}
	answers := Answers{Led: func(metadata.ShardID) (State, bool) { return leader, true }}
	question := []shardQuestion{{shard: 1, parts: []partQuestion{{key, -1, NoVisit, 0}}}}
	if a, err := decodeAnswer(firstVersion, answers.To(appendQuestion(nil, firstVersion, question)), question); err != nil || a[0].manifest != notLed {
		t.Errorf("an older reader is told %+v, %v", a, err)
	}

	leader.transactional.Store(false)
	leader.old.Store(true)
	if v := w.lookAt(Place{Shard: 1, Key: key, From: 20})[0]; v.HW != 80 || len(v.Aborted(0, 50)) > 0 {
		t.Errorf("an older leader says %+v", v)
	}
	leader.old.Store(false) // it has been replaced
	leader.transactional.Store(true)
	if got := w.lookAt(Place{Shard: 1, Key: key, From: 0})[0].Aborted(20, 50); len(got) != 2 {
		t.Errorf("a leader that is new again says %v", got)
	}
}
