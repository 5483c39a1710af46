package ingest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/index"
	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// replayRig is a broker with a topic that lies in a store far away, and clients whose
// connections are pipes: it runs in a synctest bubble, where the work of processors
// takes no time. What is left is how the delays of the store are used.
type replayRig struct {
	t       *testing.T
	s       *Server
	pipes   *pipeListener
	store   *faulty.Store
	reader  *index.Reader
	each    int64 // records of a partition
	records int64 // of all partitions
	bytes   int64
	cluster *fakeCluster
}

// history is how much a topic has: each partition so many batches of 256 KiB in each segment.
type history struct{ partitions, segments, batches int }

// pipeListener hands out the server's ends of pipes.
type pipeListener struct {
	conns chan net.Conn
	once  sync.Once
	done  chan struct{}
}

type pipeConn struct{ net.Conn }

func (pipeConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}
func (l *pipeListener) Close() error   { l.once.Do(func() { close(l.done) }); return nil }
func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 9092} }

func (l *pipeListener) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	<-time.After(time.Microsecond) // whoever has made the client goes first
	client, server := net.Pipe()
	select {
	case l.conns <- pipeConn{server}:
		return client, nil
	case <-l.done:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func newReplayRig(t *testing.T, h history, o index.Options) *replayRig {
	rig := &replayRig{t: t, pipes: &pipeListener{conns: make(chan net.Conn), done: make(chan struct{})}}
	mem, source := memory.New(memory.Options{}), tieringtest.New(1)
	sealer, err := tiering.Start(tiering.Options{Cluster: "c", Shard: 1, Term: 1, Source: source, Committer: source, Store: mem,
		SegmentBytes: 1 << 40, SegmentAge: 1000 * time.Hour, Tick: 1000 * time.Hour, PaceFactor: -1})
	if err != nil {
		t.Fatal(err)
	}
	value := make([]byte, 256<<10-1<<7)
	rand.NewChaCha8([32]byte{}).Read(value)
	big := batch.NewBuilder(batch.BuilderOptions{}).Add(1, nil, value).Build()
	cluster := newFakeCluster(1)
	rig.cluster = cluster
	topic, err := cluster.CreateTopic(t.Context(), NewTopic{Name: "history", Partitions: h.partitions, ReplicationFactor: 1})
	if err != nil {
		t.Fatal(err)
	}
	replica := cluster.Replicas[1]
	refs := make([]format.PartitionRef, h.partitions)
	for p := range refs {
		v, _ := replica.Set.View(partition.Key{Topic: topic.ID, Partition: int32(p)})
		refs[p] = v.Ref
	}

	// The replica gets as many tiny records, and commits the real segments in the place of its own.
	for segment := range h.segments {
		for range h.batches {
			source.Append(refs, func(format.PartitionRef, int64) batch.Batch { return big })
			for p := range h.partitions {
				replica.Produce(t, partition.Key{Topic: topic.ID, Partition: int32(p)}, "x")
			}
		}
		if err := sealer.Roll(t.Context()); err != nil {
			t.Fatal(err)
		}

		sealed, _ := replica.Set.Seal(1 << 40)
		row := source.Manifest().Segments[segment]
		row.ID, row.FirstIndex, row.LastIndex = 0, sealed.First, sealed.Last
		if out := replica.Command(&partition.TierSegment{Row: row}); out.Err != nil {
			t.Fatal(out.Err)
		}
	}
	sealer.Stop()
	rig.each = int64(h.segments * h.batches)
	rig.records = int64(h.partitions) * rig.each
	rig.bytes = rig.records * int64(len(value))

	rig.store = faulty.New(mem, 1)
	o.Cluster = "c"
	rig.reader = index.NewReader(rig.store, o)
	if err := rig.reader.Warm(t.Context(), source.Manifest()); err != nil {
		t.Fatal(err)
	}
	cfg := testConfig()
	cfg.ColdPace = rig.reader.Pace()
	if rig.s, err = NewServer(withAccess(t, cfg), cluster, cluster, rig.reader, cluster.coordinators, cluster.transactions); err != nil {
		t.Fatal(err)
	}
	go rig.s.Serve(rig.pipes, wire.Listener{})
	return rig
}

func (rig *replayRig) close() {
	if err := rig.s.Close(rig.t.Context()); err != nil {
		rig.t.Error(err)
	}
	rig.reader.Close()
}

// consume reads the topic once, as fast as the broker answers, and tells seen, if it is
// not nil, how many records it has of each partition after every poll, until that says no.
func (rig *replayRig) consume(seen func(n int64, of []int64) bool, opts ...kgo.Opt) {
	cl, err := kgo.NewClient(rig.client(append(opts, kgo.ConsumeTopics("history"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchMaxBytes(64<<20), kgo.FetchMaxPartitionBytes(8<<20))...)...)
	if err != nil {
		rig.t.Error(err)
		return
	}
	defer cl.Close()
	startTogether(cl)
	ctx, cancel := context.WithTimeout(rig.t.Context(), time.Minute)
	defer cancel()
	of := make([]int64, rig.records/rig.each)
	for n := int64(0); n < rig.records; {
		f := cl.PollFetches(ctx)
		if err := f.Err(); err != nil {
			rig.t.Errorf("after %d of %d records: %v", n, rig.records, err)
			return
		}
		f.EachRecord(func(r *kgo.Record) { of[r.Partition]++; n++ })
		if seen != nil && !seen(n, of) {
			return
		}
	}
}

// startTogether holds a consumer back until it has all its offsets. Its first fetch would else
// have those of the partitions that the scheduler has let it learn by then.
func startTogether(cl *kgo.Client) {
	cl.PauseFetchTopics("history")
	<-time.After(time.Millisecond)
	cl.ResumeFetchTopics("history")
}

// client are the options of a client of the rig.
func (rig *replayRig) client(more ...kgo.Opt) []kgo.Opt {
	return append(more, kgo.SeedBrokers("127.0.0.1:9092"), kgo.Dialer(rig.pipes.dial))
}

// throttle puts the store behind a link, and returns what as many connections bring with
// GETs of 4 MiB, in bytes per second.
func (rig *replayRig) throttle(connections int) float64 {
	const perSecond, delay, get = 80e6, 30 * time.Millisecond, 4 << 20
	rig.store.SetLink(faulty.Link{FirstByte: delay, BytesPerSecond: perSecond, Conns: connections})
	return float64(connections) * get / (delay.Seconds() + get/perSecond)
}

// TestReplayFillsItsConnections: a consumer gets what the connections to the store can
// bring, across the borders of segments, from one partition or from many; and all
// partitions come along.
func TestReplayFillsItsConnections(t *testing.T) {
	const connections = 3
	for _, c := range []struct {
		history
		share float64
	}{
		{history{1, 4, 192}, 0.85},
		{history{12, 4, 16}, 0.85},
		{history{50, 4, 4}, 0.75},
	} {
		t.Run(fmt.Sprint(c.partitions), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rig := newReplayRig(t, c.history, index.Options{Connections: connections, DataBytes: 96 << 20})
				defer rig.close()
				raw := rig.throttle(connections)
				start, least := time.Now(), int64(-1)
				rig.consume(func(n int64, of []int64) bool {
					if n >= 3*rig.records/4 && least < 0 {
						least = slices.Min(of)
					}
					return true
				})
				rate := float64(rig.bytes) / time.Since(start).Seconds()
				if rate < c.share*raw || least < rig.each/8 {
					t.Errorf("expected %v of the raw rate, and an eighth of each partition at three quarters of the way", c.share)
				}
				t.Logf("%.3g MB/s of %.3g (%.2f), the slowest partition at %d of %d then, %d GETs, %+v", rate/1e6, raw/1e6, rate/raw, least, rig.each, rig.store.Counts(object.OpGet).Calls, rig.reader.Stats())
			})
		})
	}
}

// consumeShare reads every of-th partition once, as a member of a group does.
func (rig *replayRig) consumeShare(which, of int, opts ...kgo.Opt) {
	from := map[int32]kgo.Offset{}
	for p := which; p < int(rig.records/rig.each); p += of {
		from[int32(p)] = kgo.NewOffset().AtStart()
	}
	cl, err := kgo.NewClient(rig.client(append(opts, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"history": from}))...)...)
	if err != nil {
		rig.t.Error(err)
		return
	}
	defer cl.Close()
	startTogether(cl)
	ctx, cancel := context.WithTimeout(rig.t.Context(), time.Minute)
	defer cancel()
	for left := len(from) * int(rig.each); left > 0; {
		f := cl.PollFetches(ctx)
		if err := f.Err(); err != nil {
			rig.t.Errorf("%d records are left: %v", left, err)
			return
		}
		left -= f.NumRecords()
	}
}

// TestConsumersShareTheirGets: partitions that have little in each segment come with their
// neighbours, whoever reads those, and nothing comes twice.
func TestConsumersShareTheirGets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const connections, consumers = 3, 4
		rig := newReplayRig(t, history{32, 6, 4}, index.Options{Connections: connections, DataBytes: 96 << 20})
		defer rig.close()
		raw, start := rig.throttle(connections), time.Now()
		var wg sync.WaitGroup
		for i := range consumers {
			wg.Go(func() { rig.consumeShare(i, consumers, kgo.FetchMaxBytes(16<<20), kgo.FetchMaxPartitionBytes(4<<20)) })
		}
		wg.Wait()
		rate, stats := float64(rig.bytes)/time.Since(start).Seconds(), rig.reader.Stats()
		if rate < 0.75*raw || stats.GetBytes > rig.bytes*21/20 {
			t.Errorf("expected three quarters of the raw rate, and %d bytes from the store", rig.bytes)
		}
		t.Logf("%.3g MB/s of %.3g (%.2f), %+v", rate/1e6, raw/1e6, rate/raw, stats)
	})
}

// TestSlowStoreBringsNothingTwice: GETs take longer than fetches wait, and the cache has no
// room for one of each partition. What has come is sent before it has to make room.
func TestSlowStoreBringsNothingTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rig := newReplayRig(t, history{20, 1, 16}, index.Options{Connections: 1, DataBytes: 48 << 20})
		defer rig.close()
		rig.store.SetLink(faulty.Link{FirstByte: 30 * time.Millisecond, BytesPerSecond: 4e6, Conns: 1})
		rig.consumeShare(0, 1, kgo.FetchMaxWait(500*time.Millisecond))
		if stats := rig.reader.Stats(); stats.GetBytes > rig.bytes*11/10 {
			t.Errorf("for %d bytes: %+v", rig.bytes, stats)
		}
	})
}

// TestReplayKeepsToThePace: a replay gets what cold work is held to, no less and hardly
// more, however many consumers there are, and those who do not wait for records do not ask
// all the time; once it is no longer held it has everything.
func TestReplayKeepsToThePace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pace = 20 << 20
		rig := newReplayRig(t, history{12, 4, 4}, index.Options{Connections: 8})
		defer rig.close()
		raw := rig.throttle(8)
		rig.reader.Pace().Store(pace)
		start := time.Now()
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() { rig.consume(nil, kgo.FetchMaxWait(10*time.Millisecond)) })
		}
		wg.Wait()
		if n, _ := rig.s.wire.Answered(kmsg.Fetch.Int16()); float64(n) > 60*time.Since(start).Seconds() {
			t.Errorf("%d fetches in %v", n, time.Since(start))
		}
		if rate := 2 * float64(rig.bytes) / time.Since(start).Seconds(); rate < 0.7*pace || rate > 1.3*pace {
			t.Errorf("%.3g MB/s, held to %.3g", rate/1e6, pace/1e6)
		}
		rig.reader.Pace().Store(0)
		start = time.Now()
		rig.consume(nil)
		if rate := float64(rig.bytes) / time.Since(start).Seconds(); rate < raw/2 {
			t.Errorf("%.3g MB/s of %.3g when it is no longer held", rate/1e6, raw/1e6)
		}
	})
}

// busyReplica takes the longer to acknowledge the more the broker reads from the store.
type busyReplica struct {
	*fakeReplica
	delay func() time.Duration
}

func (r *busyReplica) Propose(p *shard.Proposal) error {
	time.AfterFunc(r.delay(), func() { _ = r.fakeReplica.Propose(p) })
	return nil
}

// TestReplayYieldsToProducers: producers whom a replay would keep waiting for three times
// as long hardly notice it, and the replay goes on.
func TestReplayYieldsToProducers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calm, bears, lasts = 5 * time.Millisecond, 100e6, 20 * time.Second
		rig := newReplayRig(t, history{12, 4, 16}, index.Options{Connections: 3, DataBytes: 64 << 20})
		defer rig.close()
		rig.throttle(3)
		if _, err := rig.cluster.CreateTopic(t.Context(), NewTopic{Name: "now", Partitions: 1, ReplicationFactor: 1}); err != nil {
			t.Fatal(err)
		}
		var load atomic.Int64 // bytes that replays got in the last tenth of a second
		rig.s.partitions.Replicas = ingesttest.Only(&busyReplica{rig.cluster.Replicas[1], func() time.Duration {
			share := float64(10*load.Load()) / bears
			return time.Duration((1 + share*share) * float64(calm))
		}})
		ctx, stop := context.WithTimeout(t.Context(), lasts)
		defer stop()
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() { rig.s.Yield(ctx) })
		wg.Go(func() {
			for last := int64(0); ctx.Err() == nil; <-time.After(100 * time.Millisecond) {
				now := rig.s.Stats().ColdBytesOut
				load.Store(now - last)
				last = now
			}
		})
		wg.Go(func() {
			for ctx.Err() == nil {
				rig.consume(func(int64, []int64) bool { return ctx.Err() == nil })
			}
		})
		cl, err := kgo.NewClient(rig.client(kgo.DefaultProduceTopic("now"), kgo.ProducerLinger(0))...)
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		n, start := 0, time.Now()
		for ; ctx.Err() == nil; n++ {
			if err := cl.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		delay := time.Since(start) / time.Duration(n)
		rate := float64(rig.s.Stats().ColdBytesOut) / lasts.Seconds()
		if delay > 3*calm/2 || rate < 20e6 {
			t.Errorf("an acknowledgement takes %v in place of %v, beside %.3g MB/s", delay, calm, rate/1e6)
		}
		t.Logf("an acknowledgement takes %v in place of %v, beside %.3g MB/s", delay, calm, rate/1e6)
	})
}
