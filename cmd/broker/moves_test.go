package broker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/clustercmd"
	"thermocline/index"
	"thermocline/ingest/cluster"
	"thermocline/ingest/partition"
	"thermocline/ingest/replay"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/metadata/settings"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/wal/batch"
)

// reassign moves a partition to brokers, and waits until it is there.
func reassign(t *testing.T, adm *kadm.Client, topic string, p int32, to ...int32) error {
	t.Helper()
	answers, err := adm.AlterPartitionAssignments(t.Context(), kadm.AlterPartitionAssignmentsReq{topic: {p: to}})
	if err = errors.Join(err, answers.Error()); err != nil {
		return err
	}
	until(t, func() error {
		listed, err := adm.ListPartitionReassignments(t.Context(), kadm.TopicsSet{topic: {p: {}}})
		if err == nil && len(listed) > 0 {
			err = fmt.Errorf("still moving: %+v", listed)
		}
		return err
	})
	return nil
}

// lent counts the offsets of a topic that shards keep for others; -1 if none knows of such a thing.
func lent(b *Broker, topic string, expected int64) func() error {
	return func() error {
		n := int64(-1)
		for _, r := range b.replicas.All() {
			for _, l := range partition.MovesOf(r.State()).Lent() {
				if l.Topic == topic {
					n = max(n, 0) + l.End - l.LogStart
				}
			}
		}
		if n != expected {
			return fmt.Errorf("%d offsets are lent, expected %d", n, expected)
		}
		return nil
	}
}

// A partition and a coordinator slot move. The records stay in their former shard's objects whatever
// that does with them, and are found by consumers, replay and restore, until retention ends them.
func TestMovedPartition(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	objects := memory.New(memory.Options{})
	brokers, stop := together(t, metadatamemory.New(), objects, settings.BalancePause, "60000")
	adm, view := kadm.NewClient(client(t, brokers[0].KafkaAddr())), brokers[0].view
	must(adm.CreateTopic(ctx, 1, -1, nil, "t"))
	all := write(ctx, t, brokers[0], "t", 1, 5, "before")
	must(nil, adm.CommitAllOffsets(ctx, "g", kadm.Offsets{"t": {0: {At: 3}}}))
	producer := func() (int64, int16) { // of a transactional id in the group's slot
		id, epoch, err := client(t, brokers[0].KafkaAddr(), kgo.TransactionalID("g")).ProducerID(ctx)
		must(nil, err)
		return id, epoch
	}
	id, epoch := producer()
	to := []int32{3, 2, 1} // no shard is like that
	for _, list := range [][]int32{{1, 4}, {1, 2, 2}, {1, 2, 4}} {
		if err := reassign(t, adm, "t", 0, list...); !errors.Is(err, kerr.InvalidReplicaAssignment) {
			t.Errorf("to %v: %v", list, err)
		}
	}
	former, slot := view.Topic("t").Shards[0], metadata.CoordinatorSlot("g", metadata.CoordinatorSlots)
	must(nil, errors.Join(reassign(t, adm, "t", 0, to...), reassign(t, adm, metadata.OffsetsTopic, int32(slot), to...)))
	must(nil, view.WaitFor(ctx, func() bool { return view.Topic("t").Shards[0] == 4 && view.CoordinatorSlots()[slot] == 4 }))
	all = append(all, write(ctx, t, brokers[0], "t", 1, 5, "after")...)
	if same, next := producer(); same != id || next <= epoch {
		t.Errorf("producer %d of epoch %d has become %d of %d", id, epoch, same, next)
	}
	rewrite(t, brokers, former)
	whole := func(b *Broker) {
		t.Helper()
		read(ctx, t, b, "t", all)
		if committed, err := kadm.NewClient(client(t, b.KafkaAddr())).FetchOffsets(ctx, "g"); err != nil || committed["t"][0].At != 3 {
			t.Errorf("committed offsets: %+v, %v", committed, err)
		}
	}
	whole(brokers[1])
	throughReader(ctx, t, brokers[0], "t", len(all))
	uploaded(t, brokers)
	askSnapshots(brokers)
	archived(t, brokers) // offsets return as a snapshot has them
	stop()
	if n := replayed(t, objects, "t"); n != len(all) {
		t.Errorf("replay finds %d of %d records", n, len(all))
	}
	plan, err := restore.Look(ctx, restore.Options{Store: objects, Say: t.Logf})
	must(nil, err)
	must(plan.Partitions(ctx, objects))
	must(nil, plan.Carry(ctx, restore.Options{Store: objects, Say: t.Logf}, 0))
	brokers, _ = together(t, metadatamemory.New(), objects, "log.retention.check.interval.ms", "200")
	whole(brokers[2])

	adm = kadm.NewClient(client(t, brokers[0].KafkaAddr()))
	until(t, lent(brokers[0], "t", 5))
	must(adm.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("1")}}, "t"))
	until(t, func() error { askSnapshots(brokers); return lent(brokers[0], "t", 0)() })
	must(adm.DeleteTopic(ctx, "t"))
	until(t, lent(brokers[0], "t", -1))
}

// awayInAMove is a metadata store that takes nothing while one of the brokers knows of a freeze.
type awayInAMove struct {
	metadata.Store
	brokers atomic.Pointer[[]*Broker]
}

func (s *awayInAMove) Commit(ctx context.Context, txn metadata.Txn) (int64, error) {
	if brokers := s.brokers.Load(); brokers != nil {
		for _, b := range *brokers {
			for _, r := range b.replicas.All() {
				if out, _ := partition.MovesOf(r.State()).Pending(); out.Number != 0 {
					return 0, metadata.ErrUnavailable
				}
			}
		}
	}
	return s.Store.Commit(ctx, txn)
}

// The metadata store goes as a partition freezes: it is written to and read in its new shard.
func TestMoveOutlivesTheMetadataStore(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	store := &awayInAMove{Store: metadatamemory.New()}
	brokers, _ := together(t, store, memory.New(memory.Options{}))
	adm := kadm.NewClient(client(t, brokers[0].KafkaAddr()))
	if _, err := adm.CreateTopic(ctx, 1, -1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	all := write(ctx, t, brokers[0], "t", 1, 5, "before")
	store.brokers.Store(&brokers)
	answers, err := adm.AlterPartitionAssignments(ctx, kadm.AlterPartitionAssignmentsReq{"t": {0: {3, 2, 1}}})
	for _, b := range brokers {
		if err = errors.Join(err, answers.Error(), b.view.WaitFor(ctx, func() bool {
			return slices.ContainsFunc(b.view.Topics(), func(t *metadata.Topic) bool { return t.Shards[0] == 4 })
		})); err != nil {
			t.Fatal(err)
		}
	}
	read(ctx, t, brokers[1], "t", append(all, write(ctx, t, brokers[1], "t", 1, 5, "after")...))
	inRow := func() bool { return brokers[0].view.Topic("t").Stored().Shards[0] == 4 }
	if inRow() {
		t.Error("the store was not away")
	}

	// The row would take both for a cancellation, and the partition would stay where it is now.
	var former []int32
	for _, id := range brokers[0].view.Cluster().Shard(brokers[0].view.Topic("t").Stored().Shards[0]).Brokers() {
		former = append(former, int32(id))
	}
	for _, to := range [][]int32{nil, former} {
		if err := reassign(t, adm, "t", 0, to...); !errors.Is(err, kerr.ReassignmentInProgress) {
			t.Errorf("to %v: expected REASSIGNMENT_IN_PROGRESS, found %v", to, err)
		}
	}

	store.brokers.Store(nil)
	if err := brokers[0].view.WaitFor(ctx, inRow); err != nil {
		t.Fatal(err)
	}
}

// No segment reaches the store before the producers have been held, so the move cannot end without that.
func TestAnOverloadedBrokerHoldsProducersForAMove(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	objects := faulty.New(memory.New(memory.Options{}), 1)
	brokers, _ := together(t, metadatamemory.New(), objects)
	adm := kadm.NewClient(client(t, brokers[0].KafkaAddr()))
	if _, err := adm.CreateTopic(ctx, 1, -1, nil, "t"); err != nil {
		t.Fatal(err)
	}

	var requests atomic.Int64
	for _, b := range brokers {
		b.movers.pace.WatchProducers(func() (int64, time.Duration) {
			n := requests.Add(1)
			return n, time.Duration(n) * time.Second
		})
	}

	held := func(b *Broker) bool { return b.movers.stats.FrozenNanos.Load() > 0 }
	segments := format.Prefix(brokers[0].view.Cluster().Info.ID, format.KindSegment)
	objects.SetHook(func(op faulty.Op) error {
		if op.Kind == object.OpPut && strings.HasPrefix(op.Key, segments) && ctx.Err() == nil && !slices.ContainsFunc(brokers, held) {
			return errors.New("the link is full")
		}
		return nil
	})

	all := write(ctx, t, brokers[0], "t", 1, 5, "before")
	if err := reassign(t, adm, "t", 0, 3, 2, 1); err != nil {
		t.Fatal(err)
	}
	read(ctx, t, brokers[1], "t", append(all, write(ctx, t, brokers[1], "t", 1, 5, "after")...))
}

// askSnapshots spares the wait for the archivers' next turn.
func askSnapshots(brokers []*Broker) {
	for _, b := range brokers {
		for _, r := range b.replicas.Led() {
			b.archiver.Ask(r.ID, math.MaxUint64)
		}
	}
}

// throughReader reads a topic until a broker without shards has served all of it.
func throughReader(ctx context.Context, t *testing.T, b *Broker, topic string, records int) {
	r, err := Start(ctx, Options{
		Config:   brokerConfig(t, 9, 3, "role", "reader", "store.url", "file:///unused", "broker.rack", "r"),
		Metadata: b.store, Uploads: b.cold, Cold: b.cold, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	next := int64(0)
	until(t, func() error {
		req := kmsg.NewPtrFetchRequest()
		p := kmsg.NewFetchRequestTopicPartition()
		p.FetchOffset, p.PartitionMaxBytes, req.Rack, req.MaxWaitMillis, req.MinBytes = next, 1<<20, "r", 1000, 1
		req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: b.view.Topic(topic).ID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		resp, err := req.RequestWith(ctx, client(t, r.KafkaAddr()).SeedBrokers()[0])
		if err != nil {
			return err
		}
		for one, rest, err := batch.Next(resp.Topics[0].Partitions[0].RecordBatches); err == nil && one.BaseOffset() == next; one, rest, err = batch.Next(rest) {
			next = one.LastOffset() + 1
		}
		if next < int64(records) {
			return fmt.Errorf("the reader has served up to offset %d: %+v", next, resp.Topics)
		}
		return nil
	})
}

// A partition moves, its topic becomes a compacted one, and it moves back, in the middle of a
// transaction each time: all three stretches are compacted, and the tombstones go.
func TestCompactionReachesIntoLoans(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	brokers, _ := together(t, metadatamemory.New(), memory.New(memory.Options{}), "log.cleaner.backoff.ms", "50", settings.BalancePause, "60000")
	options := []kgo.Opt{kgo.DefaultProduceTopic("t"), kgo.MetadataMinAge(50 * time.Millisecond)}
	plain, txn := client(t, brokers[0].KafkaAddr(), options...), client(t, brokers[0].KafkaAddr(), append(options, kgo.TransactionalID("x"), kgo.TransactionTimeout(5*time.Minute))...)
	adm, last := kadm.NewClient(plain), int64(0)
	put := func(cl *kgo.Client, records string) (err error) { // key=value, or a key to be deleted
		for one := range strings.FieldsSeq(records) {
			key, value, _ := bytes.Cut([]byte(one), []byte("="))
			r := kgo.KeySliceRecord(key, value)
			err = errors.Join(err, cl.ProduceSync(ctx, r).FirstErr())
			last = r.Offset
		}
		return err
	}
	_, err := adm.CreateTopic(ctx, 1, -1, map[string]*string{"delete.retention.ms": new("0"), "min.cleanable.dirty.ratio": new("0"), "segment.ms": new("1")}, "t")
	must(err, put(plain, "stays=1 a=1 b=1 c=1"))
	topics, err := adm.ListTopics(ctx, "t")
	must(err, txn.BeginTransaction(), put(txn, "stays=aborted"), reassign(t, adm, "t", 0, 3, 2, 1), txn.EndTransaction(ctx, kgo.TryAbort), put(plain, "a c=2 d=2"))
	_, err = adm.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("compact")}}, "t")
	must(err, txn.BeginTransaction(), put(txn, "e=2"), reassign(t, adm, "t", 0, topics["t"].Partitions[0].Replicas...), txn.EndTransaction(ctx, kgo.TryCommit), put(plain, "b d c=3"))
	until(t, func() error {
		must(put(plain, "dirt=3"))
		log, err := readUpTo(t, brokers[0], "t", last)
		found := ""
		for _, r := range log {
			if string(r.Key) != "dirt" {
				found += fmt.Sprintf("%s=%s ", r.Key, r.Value)
			}
		}
		if expected := "stays=1 e=2 c=3 "; found != expected {
			return errors.Join(err, fmt.Errorf("expected %s, found %s", expected, found))
		}
		return nil
	})
}

// rewrite has a shard put its segments into runs, without what it takes for dead, and tell the others.
func rewrite(t *testing.T, brokers []*Broker, id metadata.ShardID) {
	until(t, func() error {
		for _, b := range brokers {
			if sealer, ok := b.sealing.Sealer(id); ok {
				r, _ := b.replicas.Get(id)
				return errors.Join(sealer.Reclaim(t.Context()), moving{r, b, r.Leadership().Term}.Archive(t.Context()))
			}
		}
		return errors.New("nobody leads")
	})
}

// replayed counts the records of a topic's first partition that are read out of the bucket alone.
func replayed(t *testing.T, objects object.Store, name string) (n int) {
	topic, err := replay.Find(t.Context(), objects, name, time.Time{})
	if err != nil {
		t.Fatal(err)
	}
	r := index.NewReader(objects, index.Options{Cluster: topic.Cluster})
	defer r.Close()
	err = r.EachExtent(t.Context(), topic.Partitions[0].Partition, 0, func(x *index.Extent) bool {
		return r.EachBatch(t.Context(), x, func(b batch.Batch) bool { n += b.Count(); return true }) == nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// A broker is drained, deletes its logs and still serves clients; then it takes another one's place.
func TestDrainedAndBack(t *testing.T) {
	t.Parallel()
	brokers := startBrokers(t, 3, "cluster.balance.enable", "false")
	first := brokers[0]
	drain := func(args ...string) error {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		cmd := clustercmd.Drain()
		cmd.SetArgs(append(args, "-b", first.KafkaAddr()))
		cmd.SilenceUsage = true
		cmd.SetOut(t.Output())
		cmd.SetErr(t.Output())
		return cmd.ExecuteContext(ctx)
	}
	if _, err := kadm.NewClient(client(t, first.KafkaAddr())).CreateTopic(t.Context(), 3, -1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	all := write(t.Context(), t, first, "t", 3, 3, "before")
	for id, why := range map[string]string{"1": "start another one first", "9": "no broker 9", "9 --cancel": "no broker 9"} {
		if err := drain(strings.Fields(id)...); !strings.Contains(fmt.Sprint(err), why) {
			t.Fatalf("broker %s: expected %q, found %v", id, why, err)
		}
	}
	fourth, err := Start(t.Context(), Options{
		Config: brokerConfig(t, 4, 3, "cluster.balance.enable", "false"), Metadata: first.store, Uploads: first.uploads, Cold: first.cold, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer fourth.Close()
	until(t, func() error { return drain("1") })
	until(t, func() error {
		if files, _ := filepath.Glob(filepath.Join(first.cfg.DataDir, "wal", "*.snap")); len(files)+len(first.replicas.All()) > 0 {
			return fmt.Errorf("the drained broker has %v", files)
		}
		_, err := cluster.New(cluster.Options{Self: first.id, View: first.view, Replicas: first.replicas, Lines: first.coordinators.lines}).AllocateProducerID(t.Context())
		return errors.Join(err, first.Ready())
	})
	all = append(all, write(t.Context(), t, first, "t", 3, 3, "after")...)
	until(t, func() error { return errors.Join(drain("1", "--cancel"), drain("2")) })
	if n := len(first.replicas.All()); n != 3 {
		t.Errorf("the broker that is back has %d replicas", n)
	}
	read(t.Context(), t, first, "t", all)
}
