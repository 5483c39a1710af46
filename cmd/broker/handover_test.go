package broker

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/partition"
	"thermocline/ingest/replay"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// firstSite is a cluster with a copy. Each broker has a link of its own to the store.
type firstSite struct {
	t             *testing.T
	meta          metadata.Store
	store, copied object.Store
	size          int
	settings      []string
	// hook, unless nil, is that of each new broker's link.
	hook func(faulty.Op) error

	brokers []*Broker
	links   []*faulty.Store
}

func startFirstSite(t *testing.T, size int, settings ...string) *firstSite {
	s := &firstSite{
		t: t, meta: metadatamemory.New(), store: memory.New(memory.Options{}), copied: memory.New(memory.Options{}), size: size,
		settings: append(settings, "store.url", "file:///unused", "cluster.balance.enable", "false"),
	}

	for range size {
		s.addBroker()
	}
	for _, b := range s.brokers {
		until(t, b.Ready)
	}
	return s
}

func (s *firstSite) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *firstSite) addBroker() {
	link := faulty.New(s.store, 1)
	link.SetHook(s.hook)

	b, err := Start(s.t.Context(), Options{
		Config: brokerConfig(s.t, len(s.brokers)+1, s.size, s.settings...), Metadata: s.meta,
		Uploads: object.NewCounted(link), Cold: object.NewCounted(link), Logger: slog.New(slog.DiscardHandler),
	})
	s.must(err)

	s.t.Cleanup(func() { s.must(b.Close()) })
	s.brokers, s.links = append(s.brokers, b), append(s.links, link)
}

// hideHandovers is an outage of the store as far as the fence goes. Leaders stay where they are.
func hideHandovers(op faulty.Op) error {
	if format.LayoutOf(op.Key).Folder == format.FolderHandovers {
		return object.NewError("get", op.Key, object.ErrUnavailable, nil)
	}
	return nil
}

// promotion copies until the copy has a checkpoint, and passes a check.
func (s *firstSite) promotion(check func() error) *restore.Promotion {
	ctx := s.t.Context()
	p := &restore.Promotion{Copy: s.copied, Old: s.store, Skip: restore.SkipAuto, Say: s.t.Logf}

	until(s.t, func() error {
		_, copying := restore.NewCopier(restore.CopyOptions{From: s.store, To: s.copied}).Round(ctx)
		_, opening := p.Open(ctx)
		return errors.Join(copying, opening, check())
	})
	return p
}

// awaitClosed waits until all replicas of a broker have closed.
func (s *firstSite) awaitClosed(b *Broker) {
	until(s.t, func() error {
		for _, r := range b.replicas.All() {
			if partition.ClosedFor(r.State()) == 0 {
				return fmt.Errorf("shard %d has not closed", r.ID)
			}
		}
		return nil
	})
}

// leftBehind waits until the site has uploaded everything.
func (s *firstSite) leftBehind() (ends *restore.Ends, left []restore.LeftBehind) {
	ends, err := restore.ReadEnds(s.t.Context(), s.copied, s.store)
	s.must(err)

	until(s.t, func() error {
		var complete bool
		if left, complete, err = ends.LeftBehind(s.t.Context(), s.store); err == nil && !complete {
			return errors.New("the old site has not uploaded everything")
		}
		return err
	})
	return ends, left
}

// export counts the records that `replay --missing-from` writes.
func (s *firstSite) export(ends *restore.Ends, topic string) (count int) {
	found, err := replay.Find(s.t.Context(), s.store, topic, time.Time{})
	s.must(err)

	after := func(n int32) (int64, []format.AbortedTransaction) {
		return ends.Of(partition.Key{Topic: found.ID, Partition: n})
	}
	reader := replay.New(s.store, found, replay.Options{From: replay.Always, To: replay.Forever, ReadCommitted: true, After: after})

	counts := make([]int, len(found.Partitions))
	s.must(reader.Run(s.t.Context(), func(n int32) (replay.Sink, func() error) {
		return func(int64, *batch.Record) error { counts[n]++; return nil }, func() error { return nil }
	}))

	for _, n := range counts {
		count += n
	}
	return count
}

// createTopicAt asks one broker, whichever is the controller.
func createTopicAt(t *testing.T, b *Broker, name string) error {
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, 1, -1
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)

	resp, err := req.RequestWith(t.Context(), client(t, b.KafkaAddr()).SeedBrokers()[0])
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

func TestABrokerWithoutTheStoreTakesNoChangesOnceShardsHaveClosed(t *testing.T) {
	t.Parallel()
	s := startFirstSite(t, 3)
	s.addBroker()
	follower, bystander := s.brokers[2], s.brokers[3]

	s.links[3].SetHook(hideHandovers)
	s.must(createTopicAt(t, bystander, "before"))

	p := s.promotion(func() error { return nil })
	_, _, err := p.Planned(t.Context(), time.Minute)
	s.must(err)

	if n := len(bystander.replicas.All()); n > 0 {
		t.Fatalf("expected a broker without replicas, found %d", n)
	}
	for _, b := range []*Broker{follower, bystander} {
		if err := createTopicAt(t, b, "after"); !errors.Is(err, kerr.PolicyViolation) {
			t.Errorf("a new topic at broker %d: expected %v, found %v", b.id, kerr.PolicyViolation, err)
		}
	}

	// Once the promotion is undone, the outage alone refuses nothing.
	info := bystander.view.Cluster().Info
	handover := format.FolderHandovers.In(info.ID) + info.Owner
	_, err = s.store.Delete(t.Context(), []string{handover, handover + ".final"})
	s.must(err)
	until(t, func() error { return createTopicAt(t, bystander, "again") })
}

func TestKeysThatMayOnlyReadTheCopyWarnOnlyOfASiteThatIsClosed(t *testing.T) {
	t.Parallel()

	for want, allowed := range map[string]int{"the old site takes writes": 0, "may still refuse writes": 1} {
		s := startFirstSite(t, 1)
		p := s.promotion(func() error { return nil })

		copied := faulty.New(s.copied, 1)
		var handovers atomic.Int64
		copied.SetHook(func(op faulty.Op) error {
			if op.Kind != object.OpPut || format.LayoutOf(op.Key).Folder == format.FolderHandovers && handovers.Add(1) <= int64(allowed) {
				return nil
			}
			return object.NewError("put", op.Key, object.ErrDenied, nil)
		})
		p.Copy = copied

		if _, _, err := p.Planned(t.Context(), time.Minute); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("after %d writes: expected %q, found %v", allowed, want, err)
		}
	}
}

func TestAClosedReplicaRefusesChangesThatNoHintTellsOf(t *testing.T) {
	t.Parallel()
	s := startFirstSite(t, 1)
	b := s.brokers[0]
	s.links[0].SetHook(hideHandovers)

	// Like a leader of 0.3.0, this leaves the hint as it is.
	_, err := b.replicas.All()[0].Do(t.Context(), shard.ClassSystem, &partition.Close{Token: 7})
	s.must(err)

	if why := (forClients{b.store, b}).whyRefused(t.Context()); why == nil || !strings.Contains(why.Error(), "its shards have closed") {
		t.Errorf("expected a refusal that names the shards, found %v", why)
	}
}

// The coordinator responds once its decision is written. A partition's shard may close before the marker comes.
func TestACommitWhoseMarkersCameTooLateIsExported(t *testing.T) {
	t.Parallel()
	const partitions = 3
	ctx, s := t.Context(), startFirstSite(t, 3, "shard.replicas", "1")

	cl := client(t, s.brokers[0].KafkaAddr(), kgo.TransactionalID("x"), kgo.TransactionTimeout(10*time.Minute), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	_, err := kadm.NewClient(cl).CreateTopic(ctx, partitions, -1, nil, "t")
	s.must(err)

	s.must(cl.BeginTransaction())
	for n := range int32(partitions) {
		s.must(cl.ProduceSync(ctx, &kgo.Record{Topic: "t", Partition: n}).FirstErr())
	}

	found := kadm.NewClient(cl).FindTxnCoordinators(ctx, "x")
	s.must(found.Error())
	coordinator := int(found["x"].NodeID - 1)
	s.links[coordinator].SetHook(hideHandovers)

	p := s.promotion(func() error {
		copied, err := replay.Find(ctx, s.copied, "t", time.Time{})
		isEmpty := func(p replay.Partition) bool { return p.TieredEnd == 0 }
		if err == nil && (len(copied.Partitions) < partitions || slices.ContainsFunc(copied.Partitions, isEmpty)) {
			return errors.New("the copy lacks records")
		}
		return err
	})
	_, _, _, err = p.AfterLoss(ctx)
	s.must(err)

	for i, b := range s.brokers {
		if i != coordinator {
			s.awaitClosed(b)
		}
	}
	s.must(cl.EndTransaction(ctx, kgo.TryCommit))
	s.links[coordinator].SetHook(nil)

	ends, left := s.leftBehind()
	if len(left) != partitions || slices.ContainsFunc(left, func(l restore.LeftBehind) bool { return l.Transactions != 1 }) {
		t.Errorf("expected a transaction in each of %d partitions, found %+v", partitions, left)
	}
	if n := s.export(ends, "t"); n != partitions {
		t.Errorf("the export: expected %d records, found %d", partitions, n)
	}
}

// A shard closes some seconds after its broker has learned of the promotion.
func TestRetentionSparesWhatOnlyAReplacedSiteHas(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), startFirstSite(t, 1, "log.retention.check.interval.ms", "100")
	b := s.brokers[0]

	s.must(createTopicAt(t, b, "t"))
	p := s.promotion(func() error { return nil })
	p.Old = nil
	_, _, _, err := p.AfterLoss(ctx)
	s.must(err)

	s.must(client(t, b.KafkaAddr()).ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr())
	p.Old = s.store
	s.must(p.Fence(ctx))
	_, err = b.fence().Read(ctx)
	s.must(err)

	// This stands for an outage that has lasted longer than the topic's retention.
	_, err = metadata.UpdateTopic(ctx, s.meta, "t", func(topic *metadata.Topic) error {
		topic.Config = map[string]string{"retention.ms": "1"}
		return nil
	})
	s.must(err)

	ends, left := s.leftBehind()
	if n := s.export(ends, "t"); n != 1 || len(left) != 1 {
		t.Errorf("expected one record, found %d, and the list %+v", n, left)
	}

	if err := b.upkeep.Tables.Reclaim(ctx, b.replicas.All()[0].ID); err == nil || !strings.Contains(err.Error(), "second site") {
		t.Errorf("expected the tables to know of the second site, found %v", err)
	}
}

// The store may serve the broker's other requests seconds before the fence looks again.
func TestNothingExpiresBeforeTheStoreWasAskedForAHandover(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), startFirstSite(t, 0, "log.retention.check.interval.ms", "10")

	var failedLooks atomic.Int64
	s.size, s.hook = 1, func(op faulty.Op) error {
		err := hideHandovers(op)
		if err != nil {
			failedLooks.Add(1)
		}
		return err
	}
	s.addBroker()
	b := s.brokers[0]
	until(t, b.Ready)

	cl := client(t, b.KafkaAddr())
	config := map[string]*string{"retention.ms": kadm.StringPtr("1")}
	_, err := kadm.NewClient(cl).CreateTopic(ctx, 1, -1, config, "t")
	s.must(err)
	_, err = kadm.NewClient(cl).CreateTopic(ctx, 1, -1, map[string]*string{"thermocline.table": kadm.StringPtr("text")}, "rows")
	s.must(err)
	s.must(cl.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr())

	expect := func(begun bool) error {
		expired, tables := b.upkeep.Stats.Retention.Moves.Load(), len(b.upkeep.Tables.Status())
		if (expired > 0) != begun || (tables > 0) != begun {
			return fmt.Errorf("expected upkeep to have begun: %v; found %d expiries and %d tables", begun, expired, tables)
		}
		return nil
	}

	// Each duty that waits looks by itself, ever more seldom. So tables have had their turn by then.
	enough := failedLooks.Load() + 20
	until(t, func() error {
		s.must(expect(false))
		if failedLooks.Load() < enough {
			return errors.New("the fence has not looked again")
		}
		return nil
	})

	s.links[0].SetHook(nil)
	until(t, func() error { return expect(true) })
}

// Without the tombstone in the export, the key would live on at the promoted site.
func TestCompactionSparesATombstoneThatOnlyAReplacedSiteHas(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), startFirstSite(t, 1, "log.cleaner.backoff.ms", "100", "restore.age.ms", "1000")
	b := s.brokers[0]
	cl := client(t, b.KafkaAddr(), kgo.DefaultProduceTopic("t"))

	configure := func(config map[string]string) {
		config["cleanup.policy"], config["delete.retention.ms"] = "compact", "1"
		_, err := metadata.UpdateTopic(ctx, s.meta, "t", func(topic *metadata.Topic) error {
			topic.Config = config
			return nil
		})
		s.must(err)
	}

	s.must(createTopicAt(t, b, "t"))
	p := s.promotion(func() error { return nil })
	p.Old = nil
	_, _, _, err := p.AfterLoss(ctx)
	s.must(err)

	// A first round applies the tombstone, and its time begins.
	configure(map[string]string{"max.compaction.lag.ms": "1"})
	s.must(cl.ProduceSync(ctx, kgo.KeyStringRecord("erased", "value"), &kgo.Record{Key: []byte("erased")}).FirstErr())
	until(t, func() error {
		found, err := replay.Find(ctx, s.store, "t", time.Time{})
		if err == nil && found.Partitions[0].Cleaned < 2 {
			return errors.New("the tombstone has not been applied")
		}
		return err
	})

	configure(map[string]string{"min.compaction.lag.ms": "3600000"})
	s.must(b.view.WaitFor(ctx, func() bool { return b.view.Topic("t").Config["min.compaction.lag.ms"] != "" }))
	s.must(cl.ProduceSync(ctx, kgo.KeyStringRecord("other", "value")).FirstErr())

	p.Old = s.store
	s.must(p.Fence(ctx))
	_, err = b.fence().Read(ctx)
	s.must(err)

	// The next round becomes due, as after an outage.
	configure(map[string]string{"max.compaction.lag.ms": "1"})

	ends, _ := s.leftBehind()
	if n := s.export(ends, "t"); n != 2 {
		t.Errorf("expected the tombstone and the other record, found %d records", n)
	}
}
