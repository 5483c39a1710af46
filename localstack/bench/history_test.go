package bench

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal/batch"
)

// A history is a shard with a store, written, tiered and merged by the real code, with
// garbage deleted at once.
type history struct {
	*plainShard
	b      *testing.B
	store  *object.Counted
	billed *billed
	sealer *tiering.Sealer
	ctx    context.Context
}

// billed counts the requests that an upload of a segment takes at its real size.
type billed struct {
	object.Store
	scale, requests int64
}

// Put implements object.Store.
func (s *billed) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	size, part := body.Size(), object.Options{}.WithDefaults().PartBytes
	if strings.Contains(key, "/segments/") {
		size *= max(1, s.scale)
	}
	n := int64(1)
	if size > part {
		n = (size+part-1)/part + 2 // begun and completed
	}
	atomic.AddInt64(&s.requests, n)
	return s.Store.Put(ctx, key, body, o)
}

func newHistory(b *testing.B, partitions int, o tiering.Options) *history {
	h := &history{plainShard: newPlainShard(partitions), b: b, billed: &billed{Store: memory.New(memory.Options{})}, ctx: b.Context()}
	h.store = object.NewCounted(h.billed)
	if err := h.create(partitions); err != nil {
		b.Fatal(err)
	}
	o.Cluster, o.Shard, o.Term, o.Source, o.Committer, o.Store = "bench", 1, stateTerm, h, h, h.store
	o.SegmentBytes, o.SegmentAge, o.Tick, o.PaceFactor = 1<<40, 24*time.Hour, time.Hour, -1
	s, err := tiering.Start(o)
	if err != nil {
		b.Fatal(err)
	}
	h.sealer = s
	b.Cleanup(s.Stop)
	return h
}

// segment writes a record of size bytes to each partition, and tiers that.
func (h *history) segment(n int, size int) {
	r := batch.NewBuilder(batch.BuilderOptions{})
	r.Add(1_700_000_000_000+30_000*int64(n), nil, make([]byte, size))
	record := r.Build()
	for from := 0; from < len(h.keys); from += stateEntry {
		var cmds []any
		for _, k := range h.keys[from:min(len(h.keys), from+stateEntry)] {
			cmds = append(cmds, &partition.Produce{Key: k, Batch: record, Info: batch.Info{Records: 1}})
		}
		if _, err := h.command(cmds...); err != nil {
			h.b.Fatal(err)
		}
	}
	if err := h.sealer.Roll(h.ctx); err != nil {
		h.b.Fatal(err)
	}
}

// collect deletes the garbage, as a broker does after a while.
func (h *history) collect() {
	var keys []string
	upTo := uint64(0)
	for _, g := range h.set.Garbage() {
		upTo = g.Index
		for _, n := range g.Names {
			if n.Kind == format.KindList {
				h.list(n, &keys)
			}
			keys = append(keys, format.ObjectKey("bench", n.Key()))
		}
	}
	if upTo == 0 {
		return
	}
	if failed, err := h.store.Delete(h.ctx, keys); err != nil || len(failed) > 0 {
		h.b.Fatal(failed, err)
	}
	if _, err := h.command(&partition.Collected{UpTo: upTo}); err != nil {
		h.b.Fatal(err)
	}
}

func (h *history) list(n format.Name, keys *[]string) {
	key := format.ObjectKey("bench", n.Key())
	info, err := h.store.Head(h.ctx, key)
	if err != nil {
		h.b.Fatal(err)
	}
	p := make([]byte, info.Size)
	if _, err := h.store.GetRange(h.ctx, key, 0, p); err != nil {
		h.b.Fatal(err)
	}
	names, err := format.ParseList(p)
	if err != nil {
		h.b.Fatal(err)
	}
	for _, n := range names {
		*keys = append(*keys, format.ObjectKey("bench", n.Key()))
	}
}

// settle waits until nothing is to be merged, and returns what is in the store then.
func (h *history) settle() (objects, bytes, directory int64) {
	if err := h.sealer.Settle(h.ctx); err != nil {
		h.b.Fatal(err)
	}
	h.collect()
	if err := h.store.List(h.ctx, "bench/", "", func(i object.Info) bool {
		objects++
		if n, err := format.ParseName(i.Key[len("bench/"):]); err == nil && n.Kind != format.KindSegment {
			directory += i.Size
		}
		bytes += i.Size
		return true
	}); err != nil {
		h.b.Fatal(err)
	}
	return objects, bytes, directory
}

// BenchmarkMerge tells what a GB of records costs in the store, at 1/64 of the sizes that
// a cluster has: segments of 1 MiB stand for 64 MiB. 156 partitions in them have pieces as
// long as 10,000 have in real ones; for 10 partitions everything is 1/64.
func BenchmarkMerge(b *testing.B) {
	const scale, segments = 64, 512
	for _, c := range []struct{ stand, partitions int }{{10, 10}, {10_000, 10_000 / scale}} {
		b.Run(fmt.Sprintf("partitions=%d", c.stand), func(b *testing.B) {
			for range b.N {
				o := tiering.Options{GatherBytes: 128 << 20 / scale}
				if c.stand != c.partitions {
					o.PieceBytes = 2 << 20
				}
				h := newHistory(b, c.partitions, o)
				h.billed.scale = scale
				for n := range segments {
					h.segment(n, 1<<20/c.partitions)
					if n%64 == 63 {
						h.settle()
					}
				}
				objects, bytes, directory := h.settle()
				s := h.store.Stats()
				taken := float64(segments << 20)
				gb := taken * scale / 1e9 // that this stands for
				b.ReportMetric(float64(objects)/gb, "objects/GB")
				b.ReportMetric(float64(atomic.LoadInt64(&h.billed.requests))/gb, "puts/GB")
				b.ReportMetric(float64(s[object.OpGet].Calls)/gb, "gets/GB")
				b.ReportMetric(float64(s[object.OpHead].Calls)/gb, "heads/GB")
				b.ReportMetric(float64(s[object.OpPut].Bytes)/taken, "written/B")
				b.ReportMetric(float64(s[object.OpGet].Bytes)/taken, "read/B")
				b.ReportMetric(float64(bytes)/taken, "kept/B")
				b.ReportMetric(float64(directory)/taken, "directory/B")
			}
		})
	}
}

// BenchmarkHistory tells what a shard's state, directory and look-ups become after a
// number of small segments.
func BenchmarkHistory(b *testing.B) {
	const partitions = 2
	for _, segments := range []int{1_000, 10_000, 100_000, 1_000_000} {
		b.Run(fmt.Sprintf("segments=%d", segments), func(b *testing.B) {
			for range b.N {
				h := newHistory(b, partitions, tiering.Options{})
				for n := range segments {
					h.segment(n, 10)
					if n%1000 == 999 { // in a cluster, merging has eight hours for as many
						h.settle()
					}
				}
				objects, _, directory := h.settle()
				image, err := h.size()
				if err != nil {
					b.Fatal(err)
				}
				m := h.set.Manifest()
				b.ReportMetric(float64(image), "snapshot-B")
				b.ReportMetric(float64(len(m.Segments)+len(m.Runs)), "rows")
				b.ReportMetric(float64(directory)/1e6, "directory-MB")
				b.ReportMetric(float64(objects), "objects")
				h.lookUp(m)
			}
		})
	}
}

// lookUp reads from the middle of a partition with everything cold.
func (h *history) lookUp(m *format.Manifest) {
	v, _ := h.set.View(h.keys[1])
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	r := index.NewReader(h.store, index.Options{Cluster: "bench"})
	defer r.Close()
	gets := h.store.Stats()[object.OpGet].Calls
	start := time.Now()
	if err := r.Warm(h.ctx, m); err != nil {
		h.b.Fatal(err)
	}
	d, err := r.Read(h.ctx, index.ReadRequest{Partition: index.Partition{Manifest: m, Ref: v.Ref, TieredEnd: v.TieredEnd}, Offset: v.TieredEnd / 2, MaxBytes: 1, MinOne: true})
	if err != nil {
		h.b.Fatal(err)
	}
	h.b.ReportMetric(float64(time.Since(start).Microseconds()), "µs/first-read")
	h.b.ReportMetric(float64(h.store.Stats()[object.OpGet].Calls-gets), "gets/first-read")
	d.Release()
	runtime.ReadMemStats(&after)
	h.b.ReportMetric(float64(after.TotalAlloc-before.TotalAlloc)/1e6, "reader-MB")
}
