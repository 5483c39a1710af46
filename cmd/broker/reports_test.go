package broker

// What users of other systems have met, tried on a whole broker: localstack/faults/REPORTS.md.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/wal/batch"
)

// moodyMetadata refuses its next calls, holds all while hold is locked, and counts commits.
type moodyMetadata struct {
	metadata.Store
	refusals, commits atomic.Int64
	hold              sync.RWMutex
}

func (m *moodyMetadata) pass() error {
	m.hold.RLock()
	defer m.hold.RUnlock()
	if m.refusals.Add(-1) >= 0 {
		return metadata.ErrUnavailable
	}
	return nil
}

func (m *moodyMetadata) Get(ctx context.Context, key string) (metadata.Row, error) {
	if err := m.pass(); err != nil {
		return metadata.Row{}, err
	}
	return m.Store.Get(ctx, key)
}

func (m *moodyMetadata) List(ctx context.Context, prefix string) (metadata.Listing, error) {
	if err := m.pass(); err != nil {
		return metadata.Listing{}, err
	}
	return m.Store.List(ctx, prefix)
}

func (m *moodyMetadata) Commit(ctx context.Context, t metadata.Txn) (int64, error) {
	if err := m.pass(); err != nil {
		return 0, err
	}
	m.commits.Add(1)
	return m.Store.Commit(ctx, t)
}

// trial is a ward of one broker that tiers at once, with stores that can be upset.
type trial struct {
	*ward
	objects *faulty.Store
	meta    *moodyMetadata
	cl      *kgo.Client
}

func newTrial(t *testing.T, settings ...string) *trial {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	w := &trial{ward: &ward{T: t, ctx: ctx}, objects: faulty.New(memory.New(memory.Options{}), 1), meta: &moodyMetadata{Store: metadatamemory.New()}}
	settings = append([]string{"listeners", "PLAINTEXT://" + freePort(t), "store.url", "file:///unused", "num.partitions", "1", "log.retention.check.interval.ms", "100ms"}, settings...)
	b, err := Start(ctx, Options{Config: brokerConfig(t, 1, 1, settings...), Metadata: w.meta, Uploads: w.objects, Cold: w.objects, Logger: slog.New(slog.DiscardHandler)})
	w.must(err)
	w.brokers = []*Broker{b}
	t.Cleanup(func() { w.stop(0) })
	until(t, b.Ready)
	w.write(3)
	w.tiered()
	w.cl = w.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	t.Cleanup(w.cl.Close)
	return w
}

// tiered waits until the logs need none of their records any more.
func (w *ward) tiered() {
	w.Helper()
	until(w.T, func() error {
		for _, b := range w.brokers {
			for _, r := range b.replicas.All() {
				if at := r.State().Status().Index; r.State().TrimmableIndex() < at {
					return fmt.Errorf("shard %d is not in the store up to %d", r.ID, at)
				}
			}
		}
		return nil
	})
}

// fetch asks once for the first n partitions, from one offset on.
func (w *trial) fetch(n int32, offset int64, maxBytes int32, wait time.Duration) []kmsg.FetchResponseTopicPartition {
	w.Helper()
	topics, err := kadm.NewClient(w.cl).ListTopics(w.ctx, "t")
	w.must(err)
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes, req.MinBytes, req.MaxWaitMillis = maxBytes, 1, int32(wait.Milliseconds())
	req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", TopicID: topics["t"].ID}}
	for i := range n {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = i, offset, 1<<20
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	resp, err := req.RequestWith(w.ctx, w.cl.Broker(1))
	w.must(err)
	return resp.Topics[0].Partitions
}

func (w *trial) set(name, value string) {
	w.Helper()
	r, err := kadm.NewClient(w.cl).AlterTopicConfigs(w.ctx, []kadm.AlterConfig{{Name: name, Value: &value}}, "t")
	w.must(err)
	w.must(r[0].Err)
}

func (w *trial) beginsFrom(offset int64) {
	w.Helper()
	until(w.T, func() error {
		starts, err := kadm.NewClient(w.cl).ListStartOffsets(w.ctx, "t")
		if o, _ := starts.Lookup("t", 0); err == nil && o.Offset < offset {
			err = fmt.Errorf("the log begins at %d, expected %d", o.Offset, offset)
		}
		return err
	})
}

func TestIdleProducerOutlivesItsSegments(t *testing.T) {
	w := newTrial(t)
	id, epoch, err := w.cl.ProducerID(w.ctx)
	w.must(err)
	topics, err := kadm.NewClient(w.cl).ListTopics(w.ctx, "t")
	w.must(err)
	send := func(sequence int32, offset int64) {
		t.Helper()
		records := batch.NewBuilder(batch.BuilderOptions{Producer: &batch.Producer{ID: id, Epoch: epoch, Sequence: sequence}}).Add(time.Now().UnixMilli(), nil, nil).Build()
		req := kmsg.NewPtrProduceRequest()
		req.Topics = []kmsg.ProduceRequestTopic{{Topic: "t", TopicID: topics["t"].ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: records}}}}
		until(t, func() error {
			resp, err := req.RequestWith(w.ctx, w.cl.Broker(1))
			if err != nil {
				return err
			}
			p := resp.Topics[0].Partitions[0]
			if err = kerr.ErrorForCode(p.ErrorCode); !kerr.IsRetriable(err) && p.BaseOffset != offset {
				t.Fatalf("sequence %d: expected offset %d, found %d, %v", sequence, offset, p.BaseOffset, err)
			}
			return err
		})
	}
	send(0, 3)
	w.tiered()
	trimming, err := w.brokers[0].replicas.All()[0].Snapshots.Pin(w.ctx)
	w.must(err)
	trimming.Release()
	w.stop(0)
	w.start(0, nil)
	send(0, 3) // a repetition is known as one
	send(1, 4)
}

func TestRecordFromTheFuture(t *testing.T) {
	w := newTrial(t)
	send := func() error {
		return w.cl.ProduceSync(w.ctx, &kgo.Record{Timestamp: time.Now().AddDate(10, 0, 0)}).FirstErr()
	}
	if err := send(); !errors.Is(err, kerr.InvalidTimestamp) {
		t.Fatalf("with the default settings: %v", err)
	}
	w.set("message.timestamp.after.max.ms", "9223372036854775807")
	until(t, send)
	w.write(1)
	w.set("retention.ms", "1")
	w.beginsFrom(5)
}

// Retention passes records that are not uploaded yet, and a consumer that has paused.
func TestRetentionOvertakes(t *testing.T) {
	w := newTrial(t)
	w.set("retention.ms", "1")
	w.beginsFrom(3)
	w.objects.SetAway(true)
	w.write(3)
	w.beginsFrom(6)
	w.set("retention.ms", "-1")
	w.objects.SetAway(false)
	for _, offset := range []int64{0, 5} {
		if p := w.fetch(1, offset, 1<<20, 0)[0]; p.ErrorCode != kerr.OffsetOutOfRange.Code {
			t.Errorf("offset %d: error %d, %d bytes", offset, p.ErrorCode, len(p.RecordBatches))
		}
	}
	w.values = nil
	w.write(2)
	w.tiered()
	w.read(kgo.ConsumeStartOffset(kgo.NewOffset().At(1)), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
}

// A group whose offset lies in the store goes on there, with other leaders, and never resets.
func TestColdOffsetOutlivesLeaders(t *testing.T) {
	w := newWard(t, 3, "tiering.segment.ms", "100ms")
	cl := w.client(kgo.ConsumeTopics("t"))
	defer cl.Close()
	first := cl.PollRecords(w.ctx, 1).Records()[0]
	for group, epoch := range map[string]int32{"with": first.LeaderEpoch, "without": -1} {
		w.must(kadm.NewClient(cl).CommitAllOffsets(w.ctx, group, kadm.Offsets{"t": {0: {Topic: "t", At: 1, LeaderEpoch: epoch}}}))
	}
	w.tiered()
	w.stop(0, 1, 2)
	for i := range w.brokers {
		w.start(i, nil)
	}
	w.write(1)
	w.values = w.values[1:]
	for _, group := range []string{"with", "without"} {
		w.read(kgo.ConsumerGroup(group), kgo.ConsumeResetOffset(kgo.NewOffset().AtCommitted()))
	}
}

func TestReaderSendsLookupsToTheLeader(t *testing.T) {
	w := newTrial(t)
	reader, err := Start(w.ctx, Options{
		Config:   brokerConfig(t, 2, 1, "role", "reader", "broker.rack", "a", "store.url", "file:///unused"),
		Metadata: w.meta, Uploads: w.objects, Cold: w.objects, Logger: slog.New(slog.DiscardHandler),
	})
	w.must(err)
	defer reader.Close()
	until(t, reader.Ready)
	cl, err := kgo.NewClient(kgo.SeedBrokers(reader.KafkaAddr()))
	w.must(err)
	defer cl.Close()
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: 1}}}}
	for to, code := range map[kmsg.Requestor]int16{cl.SeedBrokers()[0]: kerr.NotLeaderForPartition.Code, cl: 0} {
		resp, err := req.RequestWith(w.ctx, to)
		w.must(err)
		if p := resp.Topics[0].Partitions[0]; p.ErrorCode != code || code == 0 && p.Offset != 0 {
			t.Errorf("expected error %d, found %+v", code, p)
		}
	}
}

func TestHotAndColdShareOneFetchLimit(t *testing.T) {
	const partitions, limit = 20, 250_000
	w := newTrial(t, "num.partitions", fmt.Sprint(partitions))
	for from := range int32(2) { // the even ones get into the store
		w.tiered()
		w.objects.SetHook(func(op faulty.Op) error {
			if from == 1 && op.Kind == object.OpPut {
				return faulty.ErrSlowDown
			}
			return nil
		})
		for p := from; p < partitions; p += 2 {
			w.must(w.cl.ProduceSync(w.ctx, &kgo.Record{Partition: p, Value: make([]byte, 100_000)}).FirstErr())
		}
	}
	for _, limit := range []int32{limit, 5 * limit, 7 * limit} {
		until(t, func() error {
			sent := int32(0)
			for _, p := range w.fetch(partitions, 0, limit, time.Second) {
				sent += int32(len(p.RecordBatches))
			}
			if sent > limit {
				t.Fatalf("%d bytes for a limit of %d", sent, limit)
			}
			if sent < limit-limit/4 { // the larger limits take both kinds
				return fmt.Errorf("only %d bytes of %d", sent, limit)
			}
			return nil
		})
	}
}

// A store that is slower than a fetch waits is read all the same; beside one that does not
// answer at all, or a metadata store that does not, new clients write and read the tail.
func TestSlowStores(t *testing.T) {
	w := newTrial(t)
	w.objects.SetLink(faulty.Link{FirstByte: 200 * time.Millisecond})
	w.read()
	w.objects.SetFaults(faulty.Faults{Hang: 1})
	w.meta.hold.Lock()
	defer w.meta.hold.Unlock()
	w.values = nil
	w.write(3)
	w.read(kgo.ConsumeStartOffset(kgo.NewOffset().At(3)))
}

// The slower the machine, the easier this holds.
func TestFailingColdReadsMakeNoStorm(t *testing.T) {
	const fetches, least = 5, 50 * time.Millisecond
	w := newTrial(t)
	w.objects.SetAway(true)
	began := time.Now()
	for range fetches {
		if p := w.fetch(1, 0, 1<<20, 2*least)[0]; len(p.RecordBatches) > 0 || p.ErrorCode == kerr.OffsetOutOfRange.Code {
			t.Fatalf("without the store: error %d, %d bytes", p.ErrorCode, len(p.RecordBatches))
		}
	}
	if took := time.Since(began); took < fetches*least {
		t.Errorf("%d fetches were answered within %v", fetches, took)
	}
}

func TestStartAmidRefusalsAndJunk(t *testing.T) {
	w := newTrial(t)
	cluster, shard := w.brokers[0].view.Cluster().Info.ID, w.brokers[0].replicas.All()[0]
	next := format.Name{Kind: format.KindSegment, Shard: uint32(shard.ID), Term: shard.Leadership().Term, Number: shard.State().Manifest().TieredIndex + 1}
	w.stop(0)
	for _, key := range []string{next.Key(), "segments/junk", "runs/junk"} {
		w.must(w.objects.Put(w.ctx, format.ObjectKey(cluster, key), bytes.NewReader([]byte("x")), object.PutOptions{CRC32C: object.CRC32C([]byte("x"))}))
	}
	w.meta.refusals.Store(3)
	w.objects.SetFaults(faulty.Faults{Unavailable: 1})
	w.start(0, nil)
	w.write(1)
	w.objects.SetFaults(faulty.Faults{})
	w.tiered()
	w.read()
}

// overwriting is a store that takes no notice of a PUT's condition.
type overwriting struct{ object.Store }

func (s overwriting) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	return s.Store.Put(ctx, key, body, object.PutOptions{CRC32C: o.CRC32C})
}

func TestOnlyAWrongStoreStopsAStart(t *testing.T) {
	check := func(s object.Store) error {
		return (&Stores{Uploads: object.NewCounted(s)}).check(t.Context(), slog.New(slog.DiscardHandler))
	}
	store := faulty.New(memory.New(memory.Options{}), 1)
	if err := check(overwriting{store}); err == nil || !strings.Contains(err.Error(), "create-only PUT") {
		t.Errorf("a store that ignores conditions: %v", err)
	}
	for _, f := range []faulty.Faults{{Unavailable: 1}, {Unavailable: 0.1}, {Unclear: 0.2}, {Cut: 0.2}} {
		store.SetFaults(f)
		for range 50 {
			if err := check(store); err != nil {
				t.Fatalf("a sound store with %+v: %v", f, err)
			}
		}
	}
}

func TestTopicDeletedWhileTheStoreIsAway(t *testing.T) {
	w := newTrial(t)
	w.objects.SetAway(true)
	_, err := kadm.NewClient(w.cl).DeleteTopic(w.ctx, "t")
	w.must(err)
	reclaim := func(within time.Duration) { // as is done every few hours
		ctx, cancel := context.WithTimeout(w.ctx, within)
		defer cancel()
		if sealer, ok := w.brokers[0].sealing.Sealer(w.brokers[0].replicas.All()[0].ID); ok {
			_ = sealer.Reclaim(ctx)
		}
	}
	until(t, func() error {
		if reclaim(100 * time.Millisecond); w.objects.Counts(object.OpPut).Injected+w.objects.Counts(object.OpGet).Injected == 0 {
			return errors.New("nothing has failed yet")
		}
		return nil
	})
	w.objects.SetAway(false)
	until(t, func() (left error) {
		reclaim(time.Minute)
		garbage := map[string]bool{} // which the collector deletes when its time has come
		for _, g := range w.brokers[0].replicas.All()[0].State().Garbage() {
			for _, name := range g.Names {
				garbage[format.ObjectKey(w.brokers[0].view.Cluster().Info.ID, name.Key())] = true
			}
		}
		w.must(w.objects.List(w.ctx, "", "", func(o object.Info) bool {
			if strings.Contains(o.Key, "/segments/") && !garbage[o.Key] {
				left = fmt.Errorf("%s is left", o.Key)
			}
			return true
		}))
		return left
	})
}

func TestSegmentsLeaveNothingInTheMetadata(t *testing.T) {
	const segments = 10
	w := newTrial(t, "restore.age.ms", "1h")
	before := w.meta.commits.Load()
	for range segments {
		w.write(1)
		w.tiered()
	}
	if n := w.meta.commits.Load() - before; n >= segments {
		t.Errorf("%d commits for %d segments", n, segments)
	}
}

// A transaction's records are an hour older than its marker.
func TestMarkersAreNotFoundByTime(t *testing.T) {
	w := newWard(t, 1)
	cl, at := w.client(kgo.TransactionalID("late")), time.Now().Add(-time.Hour)
	defer cl.Close()
	w.must(cl.BeginTransaction())
	w.must(cl.ProduceSync(w.ctx, &kgo.Record{Topic: "old", Timestamp: at}).FirstErr())
	w.must(cl.EndTransaction(w.ctx, kgo.TryCommit))
	look := func() error {
		for asked, want := range map[int64]int64{-1: 2, -3: 0, at.UnixMilli(): 0, at.UnixMilli() + 1: -1} { // the end; the highest time
			req := kmsg.NewPtrListOffsetsRequest()
			req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "old", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: asked}}}}
			resp, err := req.RequestWith(w.ctx, cl)
			w.must(err)
			if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 || p.Offset != want {
				return fmt.Errorf("time %d: expected offset %d, found %d, error %d", asked, want, p.Offset, p.ErrorCode)
			}
		}
		return nil
	}
	until(t, look) // the marker follows the answer
	until(t, look)
	until(t, func() error {
		if sealer, ok := w.brokers[0].sealing.Sealer(w.brokers[0].view.Topic("old").Shards[0]); ok {
			return sealer.Roll(w.ctx)
		}
		return errors.New("nothing is sealed yet")
	})
	until(t, look)
}

// A consumer that may not be reset takes one record at a time out of the store, and loses its leader.
func TestColdConsumerOutlivesItsLeader(t *testing.T) {
	w := newWard(t, 3, "tiering.segment.ms", "100ms")
	w.write(5)
	w.tiered()
	cl := w.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().At(0)}}),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.FetchMaxPartitionBytes(1))
	defer cl.Close()
	for i, want := range w.values {
		var got kgo.Fetches
		for got.NumRecords() == 0 {
			got = cl.PollRecords(w.ctx, 1)
			w.must(got.Err())
		}
		if string(got.Records()[0].Value) != want {
			t.Fatalf("expected %s, found %s", want, got.Records()[0].Value)
		}
		if i == 1 {
			until(t, func() error {
				for n, b := range w.brokers {
					if r, ok := b.replicas.Get(w.brokers[0].view.Topic("t").Shards[0]); ok && r.Leadership().Ready {
						w.stop(n)
						return nil
					}
				}
				return errors.New("nobody leads")
			})
		}
	}
}
