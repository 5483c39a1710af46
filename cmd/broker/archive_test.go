package broker

import (
	"context"
	"io"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/observe"
	"thermocline/ingest/partition"
	"thermocline/tiering/format"
	"thermocline/wal/shard"
	"thermocline/wal/vfs"
)

// TestBucketDescribesShards: what a broker stored is enough to know the shard's
// partitions, topics and manifest, without any disk or metadata store.
func TestBucketDescribesShards(t *testing.T) {
	b := startBrokers(t, 1)[0]
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.KafkaAddr()), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("described"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if err := cl.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	topic := b.view.Topic("described")
	id := topic.Shards[0]

	// The shard may have stored a snapshot before it had the record.
	var written uint64
	for _, s := range b.snapshots() {
		if s.ID == id {
			written = s.Applied
		}
	}
	b.archiver.Ask(id, math.MaxUint64)
	err = b.view.WaitFor(ctx, func() bool { p, ok := b.view.SnapshotPointer(id); return ok && p.Index >= written })
	if err != nil {
		t.Fatal(err)
	}
	p, _ := b.view.SnapshotPointer(id)
	if s := b.observed.Tiering(); !slices.ContainsFunc(s.Shards, func(m observe.ShardManifest) bool { return m.Snapshot != nil && *m.Snapshot == p }) {
		t.Errorf("/tiering does not show the pointer %+v", p)
	}
	key := format.ObjectKey(b.view.Cluster().Info.ID, p.Object)
	info, err := b.uploads.Head(ctx, key)
	if err != nil {
		t.Fatal(err)
	}
	raw := make([]byte, info.Size)
	if _, err := b.uploads.GetRange(ctx, key, 0, raw); err != nil {
		t.Fatal(err)
	}
	mem := vfs.NewMem(1)
	f, err := mem.Create("object")
	if err == nil {
		_, err = f.WriteAtv([][]byte{raw}, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	meta, r, err := shard.OpenSnapshot(mem, ".", "object")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	set := partition.NewSet(partition.Options{Shard: uint32(id)})
	if err := set.Restore(r); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, r); err != nil {
		t.Fatal(err)
	}
	v, ok := set.View(partition.Key{Topic: topic.ID})
	described := func(t partition.Topic) bool { return t.Name == "described" }
	if topics := set.Topics(); !ok || v.LogEnd != 1 || !slices.ContainsFunc(topics, described) || uint64(meta.Index) != p.Index || meta.Term != p.Term {
		t.Fatalf("view %+v (%v), topics %+v, snapshot %+v, pointer %+v", v, ok, topics, meta, p)
	}
}
