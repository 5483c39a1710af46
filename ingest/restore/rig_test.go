package restore

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
	"thermocline/wal/vfs"
)

// former is a cluster of two shards while it lives: its bucket, and its metadata.
type former struct {
	t      *testing.T
	store  object.Store
	meta   metadata.Store
	shards map[uint32]*member
	cuts   uint64
	// bare are shards without a snapshot.
	bare map[uint32]bool
}

// member is one shard.
type member struct {
	set      *partition.Set
	index    uint64
	term     uint64
	payloads map[uint64][]byte
	written  map[uint64][]written // by entry, once it is sealed
	aborted  map[metadata.TopicID][]format.AbortedTransaction
}

// written is a batch of a topic's partition in the shard.
type written struct {
	topic metadata.TopicID
	batch.Batch
}

const cluster = "ours"

func newFormer(t *testing.T) *former {
	t.Helper()
	f := &former{t: t, store: memory.New(memory.Options{}), meta: metadatamemory.New(), shards: map[uint32]*member{}}
	_, err := metadata.EnsureCluster(t.Context(), f.meta, metadata.ClusterInfo{ID: cluster, Created: time.UnixMilli(5), Owner: "former"})
	f.must(err)
	f.must(marker.New(f.store, f.meta, cluster, slog.New(slog.DiscardHandler)).Start(t.Context()))
	for id := range uint32(2) {
		_, err := metadata.CreateShards(t.Context(), f.meta, metadata.Guard{Key: "nobody"}, []metadata.Shard{{ID: metadata.ShardID(id + 1), Replicas: []metadata.Replica{{ID: 1, Broker: 1}}}})
		f.must(err)
		f.shards[id+1] = &member{set: partition.NewSet(partition.Options{Shard: id + 1}), index: partition.BootstrapIndex, term: 5, payloads: map[uint64][]byte{}, written: map[uint64][]written{}, aborted: map[metadata.TopicID][]format.AbortedTransaction{}}
	}
	return f
}

func (f *former) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// do applies a command to a shard.
func (f *former) do(id uint32, cmd any) {
	f.t.Helper()
	m := f.shards[id]
	payload, p := m.set.Prepare(cmd, m.term, m.index, 1000, nil)
	f.must(p.Err)
	m.index++
	m.payloads[m.index] = payload
	e := shard.Applied{Index: m.index, Term: m.term, Kind: shard.KindItems, TimeUnixMilli: time.Now().UnixMilli(), Payload: payload}
	f.must(m.set.Apply(e, func(_ int, _ any, err error) { f.must(err) }))
	m.set.SetHW(m.index, true)
}

// topic makes a topic with a partition in each shard.
func (f *former) topic(name string, number byte) *metadata.Topic {
	f.t.Helper()
	t, err := metadata.CreateTopic(f.t.Context(), f.meta, metadata.Topic{Name: name, ID: metadata.TopicID{number}, Shards: []metadata.ShardID{1, 2}, Created: time.UnixMilli(7)})
	f.must(err)
	for i, s := range t.Shards {
		f.do(uint32(s), &partition.CreatePartition{Key: partition.Key{Topic: t.ID, Partition: int32(i)}, Name: name})
	}
	return t
}

// write writes records to both partitions of a topic, by a producer.
func (f *former) write(t *metadata.Topic, sequence int32, records int) {
	f.t.Helper()
	for i, s := range t.Shards {
		b := batch.NewBuilder(batch.BuilderOptions{Producer: &batch.Producer{ID: 9, Sequence: sequence}})
		for range records {
			b.Add(1000+int64(sequence), nil, []byte("v"))
		}
		f.do(uint32(s), &partition.Produce{Key: partition.Key{Topic: t.ID, Partition: int32(i)}, Batch: b.Build()})
	}
}

// upload puts what a shard has beyond its segments into the bucket, and commits it if it
// is told to.
func (f *former) upload(id uint32, commit, merged bool) string {
	f.t.Helper()
	m := f.shards[id]
	r, ok := m.set.Seal(1 << 40)
	if !ok {
		f.t.Fatal("nothing to seal")
	}
	var b bytes.Buffer
	w, err := format.NewWriter(&b, format.SegmentInfo{Cluster: cluster, Shard: id, Term: m.term, FirstIndex: r.First, LastIndex: r.Last, Merged: merged})
	f.must(err)
	for _, p := range r.Partitions {
		f.must(w.BeginPartition(p.Ref, p.Key, p.Topic))
		for _, x := range p.Batches {
			b := batch.Batch(m.payloads[x.Index][x.Pos:][:x.Len])
			m.written[x.Index] = append(m.written[x.Index], written{p.Key.Topic, b})
			f.must(w.Add(b))
		}
		m.aborted[p.Key.Topic] = append(m.aborted[p.Key.Topic], p.Aborted...)
		w.Transactions(p.Aborted, p.Open)
		w.Shared(p.Shared)
	}
	row, err := w.Finish()
	f.must(err)
	row.Key = format.Name{Kind: format.KindSegment, Shard: id, Term: m.term, Number: r.First, Random: uint64(b.Len()) + m.index}.Key()
	f.put(row.Key, b.Bytes())
	if commit {
		f.do(id, &partition.TierSegment{Row: row})
	}
	return row.Key
}

func (f *former) put(key string, body []byte) {
	f.t.Helper()
	f.must(f.store.Put(f.t.Context(), format.ObjectKey(cluster, key), bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}))
}

// cut writes the next cut, with new snapshots.
func (f *former) cut() {
	f.t.Helper()
	ctx := f.t.Context()
	a, err := metadata.ReadArchived(ctx, f.meta)
	f.must(err)
	f.cuts++
	c := &format.Cut{Cluster: cluster, Owner: "former", Number: f.cuts, UnixMilli: time.Now().UnixMilli()}
	for _, r := range a.Rows {
		c.Rows = append(c.Rows, format.CutRow{Key: r.Key, Value: r.Value})
	}
	for id := range uint32(2) {
		if f.bare[id+1] {
			continue
		}
		m, fs := f.shards[id+1], vfs.NewMem(1)
		s := &Shard{ID: id + 1, State: m.set, at: partition.Beginning{Index: m.index, Term: m.term}}
		made, err := s.put(ctx, f.store, cluster, fs)
		f.must(err)
		c.Snapshots = append(c.Snapshots, made)
	}
	_, err = archive.WriteCut(ctx, f.store, c)
	f.must(err)
}

// looked is a plan of what the bucket has.
func looked(t *testing.T, store object.Store, to time.Time) *Plan {
	t.Helper()
	p, err := Look(t.Context(), Options{Store: store, To: to, Say: t.Logf})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// ends are the partitions of a plan, with what they have and what they miss.
func ends(t *testing.T, p *Plan, store object.Store) map[string][2]int64 {
	t.Helper()
	list, err := p.Partitions(context.Background(), store)
	if err != nil {
		t.Fatal(err)
	}
	out := map[string][2]int64{}
	for _, r := range list {
		out[fmt.Sprintf("%s/%d", r.Topic, r.Partition)] = [2]int64{r.End, r.Missing}
	}
	return out
}

// waits tells what Found waits for: it ends when that is said.
func waits(t *testing.T, store object.Store) error {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	log := slog.New(saying{slog.DiscardHandler, cancel})
	_, err := Found(ctx, store, metadatamemory.New(), metadata.ClusterInfo{ID: "another"}, log)
	return err
}

// saying is a logger that calls then at each record.
type saying struct {
	slog.Handler
	then func()
}

// Enabled implements slog.Handler.
func (saying) Enabled(context.Context, slog.Level) bool { return true }

// Handle implements slog.Handler.
func (s saying) Handle(context.Context, slog.Record) error {
	s.then()
	return nil
}
