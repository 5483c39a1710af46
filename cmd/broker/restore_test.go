package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/ingest/acl"
	"thermocline/ingest/archive"
	"thermocline/ingest/quota"
	"thermocline/ingest/restore"
	"thermocline/ingest/upkeep"
	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// together starts three brokers that share a metadata store and a bucket that asks for
// its marker, on empty directories. The returned function stops them.
func together(t *testing.T, meta metadata.Store, objects object.Store, settings ...string) ([]*Broker, func()) {
	t.Helper()
	var brokers []*Broker
	for i := range 3 {
		b, err := Start(t.Context(), Options{
			Config: brokerConfig(t, i+1, 3, append(settings, "store.url", "file:///unused", "restore.age.ms", "1000")...), Metadata: meta,
			Uploads: object.NewCounted(objects), Cold: object.NewCounted(objects), Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		brokers = append(brokers, b)
	}
	stop := func() {
		closed := make(chan error, len(brokers))
		for _, b := range brokers {
			go func() { closed <- b.Close() }()
		}
		for range brokers {
			if err := <-closed; err != nil {
				t.Errorf("close: %v", err)
			}
		}
		brokers = nil
	}
	t.Cleanup(stop)
	for _, b := range brokers {
		until(t, b.Ready)
	}
	return slices.Clone(brokers), stop
}

// archived waits until a cut of the cluster in the bucket has each shard as it is now.
func archived(t *testing.T, brokers []*Broker) {
	t.Helper()
	id, store := brokers[0].view.Cluster().Info.ID, brokers[0].uploads
	now := map[uint32]uint64{}
	for _, b := range brokers {
		for _, r := range b.replicas.All() {
			now[uint32(r.ID)] = max(now[uint32(r.ID)], r.State().Status().Index)
		}
	}
	until(t, func() error {
		number := newestCut(t, store, id)
		if number == 0 {
			return errors.New("no cut is in the bucket")
		}
		c, err := archive.ReadCut(t.Context(), store, id, number)
		if err != nil {
			return err
		}
		for shard, index := range now {
			if s, ok := c.Snapshot(shard); !ok || s.Object.Number < index {
				return fmt.Errorf("cut %d has shard %d at %d, expected %d", number, shard, s.Object.Number, index)
			}
		}
		return nil
	})
}

// newestCut is the number of a cluster's newest cut, 0 without any.
func newestCut(t *testing.T, store object.Store, id string) uint64 {
	t.Helper()
	cuts, err := archive.Cuts(t.Context(), store, id)
	if err != nil {
		t.Fatal(err)
	}
	if len(cuts) == 0 {
		return 0
	}
	return cuts[0].Number
}

// uploaded waits until all records are in the store.
func uploaded(t *testing.T, brokers []*Broker) {
	t.Helper()
	until(t, func() error {
		for _, b := range brokers {
			for _, r := range b.replicas.All() {
				if n := r.State().Stats().TailRows; n > 0 {
					return fmt.Errorf("broker %d, shard %d: %d batches are not in the store", b.id, r.ID, n)
				}
			}
		}
		return nil
	})
}

// write writes records to each partition, with an idempotent producer, and returns them.
func write(ctx context.Context, t *testing.T, b *Broker, topic string, partitions, records int, word string) (list []string) {
	t.Helper()
	cl := client(t, b.KafkaAddr(), kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for i := range records {
		for p := range partitions {
			value := fmt.Sprintf("%s %d/%d", word, p, i)
			if err := cl.ProduceSync(ctx, &kgo.Record{Partition: int32(p), Value: []byte(value)}).FirstErr(); err != nil {
				t.Fatal(err)
			}
			list = append(list, value)
		}
	}
	return list
}

// TestRestoredFromTheBucket: all directories and the metadata are gone. An ordinary start
// founds no second cluster in the bucket; after a restore everything that was uploaded is
// there once, and the cluster goes on.
func TestRestoredFromTheBucket(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	objects := memory.New(memory.Options{})
	brokers, stop := together(t, metadatamemory.New(), objects, "super.users", "User:ANONYMOUS")
	adm := kadm.NewClient(client(t, brokers[0].KafkaAddr()))
	create := func(adm *kadm.Client, topic string, partitions int32) {
		t.Helper()
		if _, err := adm.CreateTopic(ctx, partitions, -1, map[string]*string{"max.message.bytes": kadm.StringPtr("12345")}, topic); err != nil {
			t.Fatal(err)
		}
	}
	_, noACL := adm.CreateACLs(ctx, kadm.NewACLs().Allow("User:bob").Topics("kept").Operations(acl.Read).ResourcePatternType(acl.Literal))
	_, noQuota := adm.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{Entity: kadm.ClientQuotaEntity{{Type: "user"}}, Ops: []kadm.AlterClientQuotaOp{{Key: quota.Fetch.String(), Value: 1e9}}}})
	if err := errors.Join(noACL, noQuota); err != nil {
		t.Fatal(err)
	}
	create(adm, "kept", 3)
	create(adm, "deleted", 3)
	all := write(ctx, t, brokers[0], "kept", 3, 5, "before")
	write(ctx, t, brokers[0], "deleted", 3, 1, "gone")
	offsets := kadm.Offsets{}
	offsets.AddOffset("kept", 1, 3, -1)
	if err := adm.CommitAllOffsets(ctx, "analysts", offsets); err != nil {
		t.Fatal(err)
	}
	if _, err := adm.DeleteTopic(ctx, "deleted"); err != nil {
		t.Fatal(err)
	}
	id, epoch := brokers[0].view.Cluster().Info.ID, brokers[0].view.Cluster().Info.Owner
	archived(t, brokers)
	all = append(all, write(ctx, t, brokers[0], "kept", 3, 5, "after")...)
	create(adm, "new", 2)
	recent := write(ctx, t, brokers[0], "new", 2, 2, "new")
	uploaded(t, brokers)
	stop()
	last := newestCut(t, objects, id)

	refused(t, waits(t, objects), "belongs to cluster "+id, "thermocline restore --config")
	say := func(form string, args ...any) { t.Logf(form, args...) }
	plan, err := restore.Look(ctx, restore.Options{Store: objects, Say: say})
	if err != nil {
		t.Fatal(err)
	}
	list, err := plan.Partitions(ctx, objects)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range list {
		if want := map[string]int64{"kept": 10, "new": 2, metadata.OffsetsTopic: 0}[p.Topic]; p.End != want || p.Missing != 0 || want > 0 && p.NewestUnixMilli < 0 {
			t.Errorf("expected %d records, found %+v", want, p)
		}
	}
	if err := plan.Carry(ctx, restore.Options{Store: objects, Say: say}, 0); err != nil {
		t.Fatal(err)
	}
	if err := plan.Carry(ctx, restore.Options{Store: objects, Say: say}, 0); !errors.Is(err, restore.ErrLives) {
		t.Errorf("a second restore of the same plan: %v", err)
	}

	brokers, _ = together(t, metadatamemory.New(), objects, "tiering.delete.delay.ms", "1ms", "super.users", "User:ANONYMOUS")
	if g := brokers[2].server.Guard(); !g.Authorizer.Allows(acl.Who{Principal: "User:bob"}, acl.Read, acl.Topic("kept")) || !g.Quotas.Measures(quota.Fetch) {
		t.Error("the ACL or the quota is lost")
	}
	unknownStays(ctx, t, brokers)
	info := brokers[0].view.Cluster().Info
	if info.ID != id || info.Owner == epoch || info.Restored.Cut != last+1 {
		t.Errorf("the cluster is %+v, expected %s restored from cut %d", info, id, last+1)
	}
	all = append(all, write(ctx, t, brokers[1], "kept", 3, 1, "anew")...)
	read(ctx, t, brokers[2], "kept", all)
	read(ctx, t, brokers[2], "new", recent)
	adm = kadm.NewClient(client(t, brokers[0].KafkaAddr()))
	if committed, err := adm.FetchOffsets(ctx, "analysts"); err != nil || committed["kept"][1].At != 3 {
		t.Errorf("committed offsets: %+v, %v", committed, err)
	}
	topics, err := adm.ListTopics(ctx)
	if err != nil || topics.Has("deleted") || !topics.Has("kept") {
		t.Errorf("topics %v, %v", topics.Names(), err)
	}
	config, err := adm.DescribeTopicConfigs(ctx, "kept")
	if err != nil || !slices.ContainsFunc(config[0].Configs, func(c kadm.Config) bool { return c.Key == "max.message.bytes" && c.MaybeValue() == "12345" }) {
		t.Errorf("configs of the topic: %+v, %v", config, err)
	}
	for _, r := range brokers[0].replicas.All() {
		if s := r.State().Status(); s.Term <= above || s.Index <= 1<<32 {
			t.Errorf("shard %d goes on at index %d in term %d", r.ID, s.Index, s.Term)
		}
	}

	// Another etcd does not become a second cluster, be it before or after the restored
	// one has written a cut of its own.
	refused(t, waits(t, objects), "cluster "+id, "thermocline restore --config")
}

// unknownStays has the leaders of a restored cluster look for orphans: the cluster that
// was before may own them.
func unknownStays(ctx context.Context, t *testing.T, brokers []*Broker) {
	t.Helper()
	name := format.Name{Kind: format.KindSegment, Shard: 1, Number: 2, Random: 1} // of term 0: nobody commits it any more
	orphan := format.ObjectKey(brokers[0].view.Cluster().Info.ID, name.Key())
	if err := brokers[0].uploads.Put(ctx, orphan, strings.NewReader("x"), object.PutOptions{CRC32C: format.Checksum([]byte("x"))}); err != nil {
		t.Fatal(err)
	}
	until(t, func() error {
		for _, b := range brokers {
			if r, ok := b.replicas.Get(1); ok && r.Leadership().Ready {
				found, err := b.upkeep.Scrub(ctx, r, upkeep.Wish{})
				switch {
				// The cluster that was before may have left more, such as runs that no checkpoint names.
				case err != nil || !slices.Contains(found.Names, orphan) || found.Removed != 0:
					t.Fatalf("expected %s among orphans that stay, found %+v, %v", orphan, found, err)
				case found.Young > 0:
					return errors.New("its time has not come")
				}
				return nil
			}
		}
		return errors.New("nobody leads shard 1")
	})
}

// waits starts a broker without a cluster, until it says what it waits for.
func waits(t *testing.T, objects object.Store) error {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	o := markedOptions(t, objects)
	o.Logger = slog.New(slog.NewTextHandler(writer(func(line string) {
		if strings.Contains(line, "waiting for a restore") {
			cancel()
		}
	}), nil))
	b, err := Start(ctx, o)
	if err == nil {
		err = errors.Join(errors.New("it started"), b.Close())
	}
	return err
}

// writer hands on what is written.
type writer func(string)

// Write implements io.Writer.
func (w writer) Write(p []byte) (int, error) {
	w(string(p))
	return len(p), nil
}

// above is how far a restored cluster's terms are above the former ones.
const above = 1_000_000

// read reads a whole topic, and compares it with what was written.
func read(ctx context.Context, t *testing.T, b *Broker, topic string, written []string) {
	t.Helper()
	cl := client(t, b.KafkaAddr(), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	var found []string
	for len(found) < len(written) {
		f := cl.PollFetches(ctx)
		if err := f.Err(); err != nil {
			t.Fatalf("%s: after %d of %d records: %v", topic, len(found), len(written), err)
		}
		f.EachRecord(func(r *kgo.Record) { found = append(found, string(r.Value)) })
	}
	slices.Sort(found)
	want := slices.Sorted(slices.Values(written))
	if !slices.Equal(found, want) {
		t.Errorf("%s: expected %q, found %q", topic, want, found)
	}
}
