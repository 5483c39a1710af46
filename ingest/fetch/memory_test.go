package fetch

import (
	"bytes"
	"math/rand/v2"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire"
	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// TestSlowConsumersLeaveRoom: consumers that do not read their answers hold back
// nobody, from the tail or from the store.
func TestSlowConsumersLeaveRoom(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), func(o *Options) {
		o.MaxBytes, o.HotMemory, o.ColdMemory = 16<<20, 64<<20, 64<<20
	})
	row := s.Cluster.AddTopic("slow", 2, nil)
	v := strings.Repeat("x", 1_000_000)
	for _, p := range []int32{0, 1} {
		for range 16 {
			fill(t, s, row, p, v)
		}
		if p == 0 {
			s.Cluster.Replicas[1].Tier(t, s.Cold)
		}
	}
	for p := range int32(2) {
		ask := func(w *wiretest.Client, offset int64, wait int32) *kmsg.FetchRequest {
			req := fetchRequest(12, row, 0)
			fp := &req.Topics[0].Partitions[0]
			fp.Partition, fp.FetchOffset, fp.PartitionMaxBytes, req.MaxBytes, req.MaxWaitMillis = p, offset, 16<<20, 16<<20, wait
			w.Send(req)
			return req
		}
		memory := s.fetch.hotMemory
		if p == 0 {
			memory = s.fetch.coldReads.memory
		}
		for i := range 6 {
			before, slow := memory.held(), dial(t, s.Addr)
			if err := slow.Conn.(*net.TCPConn).SetReadBuffer(4 << 10); err != nil {
				t.Fatal(err)
			}
			ask(slow, int64(i), 1000) // equal reads of the store are shared
			eventually(t, "an answer is on its way", func() bool { return i > 1 || memory.held() > before })
		}
		w := dial(t, s.Addr)
		began := time.Now()
		req := ask(w, 15, 20_000)
		if n := len(records(w.Receive(req, w.Correlation).(*kmsg.FetchResponse))); n == 0 || time.Since(began) > 15*time.Second {
			t.Errorf("partition %d: another consumer gets %d bytes after %v", p, n, time.Since(began))
		}
	}
}

// leavingAnswer is an answer that is cut off when the channel is closed.
type leavingAnswer chan struct{}

func (a leavingAnswer) Cut() { close(a) }

// TestResponseMemory: whoever has not read for long is cut off when there is no room
// for a batch, and nobody else.
func TestResponseMemory(t *testing.T) {
	m := newResponseMemory(1000)
	var taken []int64
	for range 4 {
		taken = append(taken, m.try(800, 10))
	}
	if taken[0] != 250 || taken[1] != 187 || taken[2] != 140 || taken[3] != 105 {
		t.Errorf("answers that want 800 of 1,000 bytes get %v", taken)
	}
	if n := m.try(300, 300); n != 300 {
		t.Errorf("a first batch of 300 bytes gets %d", n)
	}
	if m.try(300, 300) != 0 {
		t.Error("more was taken than there is")
	}
	slow, fast := make(leavingAnswer), make(leavingAnswer)
	m.startSending(slow)
	m.startSending(fast)
	if m.try(300, 300) != 0 || len(m.sending) != 2 {
		t.Error("a reader was cut off that has only begun")
	}
	m.sending[slow] = time.Now().Add(-slowConsumer)
	got := make(chan int64)
	go func() {
		n, err := m.take(t.Context(), 300, 300)
		if err != nil {
			t.Error(err)
		}
		got <- n
	}()
	<-slow
	m.give(300)
	if n := <-got; n != 300 {
		t.Errorf("who waited has got %d", n)
	}
	select {
	case <-fast:
		t.Error("another reader was cut off")
	default:
	}
}

// payloadCount counts the bytes of payloads that are held at once.
type payloadCount struct {
	mu        sync.Mutex
	refs      map[*byte]int
	now, peak int
	views     int
}

type countingReplica struct {
	*ingesttest.RealReplica
	count *payloadCount
}

func (r countingReplica) Replica(metadata.ShardID) (backend.Replica, bool) { return r, true }

type countingView struct {
	shard.PayloadView
	count *payloadCount
}

func (r countingReplica) Payload(index, term uint64) (shard.PayloadView, error) {
	v, err := r.RealReplica.Payload(index, term)
	if err == nil {
		r.count.add(v.Bytes(), 1)
	}
	return countingView{v, r.count}, err
}

func (v countingView) Release() {
	v.count.add(v.Bytes(), -1)
	v.PayloadView.Release()
}

func (c *payloadCount) add(b []byte, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.views += max(n, 0)
	if c.refs[&b[0]] += n; c.refs[&b[0]] == max(n, 0) {
		c.now += n * len(b)
		c.peak = max(c.peak, c.now)
	}
}

// TestFetchHoldsWhatItSends: of entries that many partitions share, a consumer of
// some takes each payload once, and holds little more than its answer.
func TestFetchHoldsWhatItSends(t *testing.T) {
	const partitions, entries, size = 100, 20, 9_500
	cluster := ingesttest.NewCluster(1)
	rs := ingesttest.StartShard(t, 1, 16<<20)
	s := startServer(t, cluster, nil)
	row := cluster.AddTopic("t", partitions, nil)
	for p := range int32(partitions) {
		rs.Command(&partition.CreatePartition{Key: partition.Key{Topic: row.ID, Partition: p}, Name: row.Name})
	}
	b, info, err := batch.Gate(ingesttest.Batch(batch.None, strings.Repeat("x", size)), &batch.GateOptions{TimestampBeforeMax: -1, TimestampAfterMax: -1, Codec: batch.CodecProducer})
	if err != nil {
		t.Fatal(err)
	}
	for range entries {
		p := &shard.Proposal{Acks: shard.AcksAll}
		for i := range int32(partitions) {
			p.Commands = append(p.Commands, &partition.Produce{Key: partition.Key{Topic: row.ID, Partition: i}, Batch: b, Info: info})
		}
		if out, err := shard.Do(t.Context(), rs.Leader, p); err != nil || out[0].Err != nil {
			t.Fatal(err, out)
		}
	}
	for _, asked := range []int{10, partitions} {
		c := &payloadCount{refs: map[*byte]int{}}
		s.Partitions.Replicas = countingReplica{rs.Leader, c} // before the first connection of this round
		w := dial(t, s.Addr)
		req := fetchRequest(12, row, make([]int64, asked)...)
		req.MaxBytes = 50 << 20
		got := len(records(ask(w, req)))
		c.mu.Lock()
		if got < asked*entries*size || c.peak > got+2<<20 || c.views > 2*entries {
			t.Errorf("an answer of %d partitions and %d bytes holds %d bytes of payloads, taken %d times", asked, got, c.peak, c.views)
		}
		c.mu.Unlock()
		eventually(t, "the payloads are given back", func() bool { c.mu.Lock(); defer c.mu.Unlock(); return c.now == 0 })
	}
}

// TestParkedFetches: what a waiting fetch lists may be much; it is bounded before
// it is decoded, dropped if it is not needed, and charged if it is.
func TestParkedFetches(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("parked", 1, nil)
	large := func(forgotten int) *kmsg.FetchRequest {
		req := fetchRequest(12, row, 0)
		req.MaxWaitMillis, req.MinBytes = 60_000, 1<<30
		req.ForgottenTopics = make([]kmsg.FetchRequestForgottenTopic, forgotten)
		return req
	}
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	w := dial(t, s.Addr)
	const fetches = 8
	for range fetches {
		w.Send(large(wire.MaxFetchEntries - 2))
	}
	eventually(t, "all wait", func() bool { return s.waiting() == fetches && s.Wire.Idle() })
	runtime.GC()
	runtime.ReadMemStats(&after)
	if n := int64(after.HeapAlloc) - int64(before.HeapAlloc); n > 32<<20 {
		t.Errorf("%d waiting fetches hold %d bytes", fetches, n)
	}
	bad := dial(t, s.Addr)
	bad.Send(large(wire.MaxFetchEntries))
	wiretest.ClosedByPeer(t, bad.Conn)
	// Without room to wait, it is answered.
	const left = maxPollMemory - fetches*pollBytesPerPartition
	if !s.fetch.pollMemory.TryAcquire(left) {
		t.Fatal("waiting fetches are charged for something else")
	}
	ask(dial(t, s.Addr), large(0))
	s.fetch.pollMemory.Release(left)
}

// TestEachBatch: batches are found however they are cut.
func TestEachBatch(t *testing.T) {
	const seed = 9
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 300 {
		var all []byte
		var sizes []int
		var lasts []int64
		for range 1 + rng.IntN(5) {
			codec := batch.Codec(rng.IntN(5))
			values := slices.Repeat([]string{strings.Repeat("v", rng.IntN(100))}, 1+rng.IntN(5))
			b := ingesttest.Batch(codec, values...)
			all, sizes, lasts = append(all, b...), append(sizes, len(b)), append(lasts, int64(len(values)-1))
		}
		var pieces [][]byte
		for rest := all; len(rest) > 0; {
			n := min(1+rng.IntN(90), len(rest))
			pieces, rest = append(pieces, rest[:n]), rest[n:]
		}
		found, end := 0, 0
		eachBatch(pieces, func(b batchHead) bool {
			if b.at != end || b.size != sizes[found] || b.last != lasts[found] {
				t.Fatalf("seed %d: batch %d: found %d bytes up to offset %d at %d, expected %d up to %d at %d", seed, found, b.size, b.last, b.at, sizes[found], lasts[found], end)
			}
			found, end = found+1, end+b.size
			return true
		})
		if found != len(sizes) {
			t.Fatalf("seed %d: %d of %d batches found", seed, found, len(sizes))
		}
		want := rng.IntN(len(all) + 1)
		if cut, n := slicePieces(pieces, [][2]int{{0, want}}); n != want || !bytes.Equal(bytes.Join(cut, nil), all[:want]) {
			t.Fatalf("seed %d: expected %d bytes, found %d", seed, want, n)
		}
	}
}

// TestUnreadablePayload: a client is sent to a replica that can read what this one
// cannot, if it can be sent there, and asks no faster than with a pause.
func TestUnreadablePayload(t *testing.T) {
	cluster := ingesttest.NewCluster(1, "", "", "")
	s := startServer(t, cluster, nil)
	row := s.Cluster.AddTopic("damaged", 1, nil)
	fill(t, s, row, 0, "a")
	r := cluster.Replicas[1]
	r.Mu.Lock()
	clear(r.Payloads)
	r.Mu.Unlock()
	w := dial(t, s.Addr)
	began := time.Now()
	if p := ask(w, fetchRequest(10, row, 0)).Topics[0].Partitions[0]; p.ErrorCode != kerr.KafkaStorageError.Code {
		t.Errorf("a client that knows of no followers: %+v", p)
	}
	if p := ask(w, fetchRequest(11, row, 0)).Topics[0].Partitions[0]; p.ErrorCode != 0 || p.PreferredReadReplica != 2 {
		t.Errorf("a client that may read elsewhere: %+v", p)
	}
	if d := time.Since(began); d < 2*storageErrorPause {
		t.Errorf("two answers within %v", d)
	}
}

func (m *responseMemory) held() int64 { m.mu.Lock(); defer m.mu.Unlock(); return m.used }

// gatedReplicas holds up every fetch until open is closed.
type gatedReplicas struct {
	backend.Replicas
	reached func()
	open    chan struct{}
}

func (g gatedReplicas) Replica(id metadata.ShardID) (backend.Replica, bool) {
	g.reached()
	<-g.open
	return g.Replicas.Replica(id)
}

func TestALargeFetchIsChargedWhileItPlans(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("wide", fewPartitions+1, nil)
	reached := make(chan struct{})
	gate := gatedReplicas{s.Partitions.Replicas, sync.OnceFunc(func() { close(reached) }), make(chan struct{})}
	s.Partitions.Replicas = gate // before the first connection
	defer close(gate.open)

	w := dial(t, s.Addr)
	w.Send(fetchRequest(12, row, make([]int64, fewPartitions+1)...))
	<-reached
	w.Write(make([]byte, 8)) // The reader ends at it, so only the fetch can hold the request.
	eventually(t, "the reader has ended", func() bool { return s.Wire.Stats().ClosedOnError == 1 })
	if s.Wire.Idle() {
		t.Error("nothing is charged for a fetch that is being planned")
	}
}
