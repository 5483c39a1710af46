package retention

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// world is one shard with everything real but Raft, the log and the clock: its
// state, a sealer, a store in memory, and the reader of it.
type world struct {
	t      testing.TB
	rng    *rand.Rand
	set    *partition.Set
	sealer *tiering.Sealer
	store  *faulty.Store
	reader *index.Reader
	stats  Stats

	mu       sync.Mutex
	clock    time.Time
	index    uint64
	ticket   uint64
	payloads map[uint64][]byte
	limits   map[metadata.TopicID]Limits
	segments []string // keys of all that were committed
	entries  int      // of moves
	model    map[partition.Key]*history
}

// history is everything that was ever written to a partition.
type history struct{ batches []written }

// written is a batch, and with which others it lies in the store since when: 0 in
// the tail.
type written struct {
	first, last, bytes, time int64
	extent                   int
	stored                   int64
}

const term = 1

func newWorld(t testing.TB, seed uint64) *world {
	w := &world{
		t: t, rng: rand.New(rand.NewPCG(seed, 0)), set: partition.NewSet(partition.Options{Shard: 1}),
		clock: time.UnixMilli(1_800_000_000_000), index: partition.BootstrapIndex,
		payloads: map[uint64][]byte{}, limits: map[metadata.TopicID]Limits{}, model: map[partition.Key]*history{},
	}
	w.store = faulty.New(memory.New(memory.Options{Now: w.now}), seed)
	w.reader = index.NewReader(w.store, index.Options{Cluster: "c"})
	t.Cleanup(w.reader.Close)
	var err error
	w.sealer, err = tiering.Start(tiering.Options{
		Cluster: "c", Shard: 1, Term: term, Source: w, Committer: w, Store: w.store,
		SegmentBytes: 1 << 40, SegmentAge: 1 << 50, Tick: time.Hour, PaceFactor: -1,
		GatherBytes: -1, // a log can begin where an extent does, and the model knows those that were written
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.sealer.Stop)
	return w
}

// bubble makes a world whose clock is that of a synctest bubble.
func bubble(t testing.TB, seed uint64) *world {
	w := newWorld(t, seed)
	w.mu.Lock()
	w.clock = time.Time{}
	w.mu.Unlock()
	return w
}

func (w *world) now() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.locked()
}

func (w *world) locked() time.Time {
	if w.clock.IsZero() {
		return time.Now()
	}
	return w.clock
}

func (w *world) pass(d time.Duration) { w.mu.Lock(); w.clock = w.clock.Add(d); w.mu.Unlock() }
func (w *world) unix() int64          { return w.now().UnixMilli() }
func key(topic byte, p int) partition.Key {
	return partition.Key{Topic: metadata.TopicID{topic}, Partition: int32(p)}
}

// commands applies commands as one entry.
func (w *world) commands(list ...any) (results []any, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var payload []byte
	var errs []error
	for _, c := range list {
		w.ticket++
		var p shard.Prepared
		payload, p = w.set.Prepare(c, term, w.ticket, w.locked().UnixMilli(), payload)
		errs = append(errs, p.Err)
	}
	w.index++
	w.payloads[w.index] = payload
	if len(payload) == 0 {
		w.set.SkipEntry(w.index, term)
	} else {
		err := w.set.Apply(shard.Applied{Index: w.index, Term: term, Kind: shard.KindItems, TimeUnixMilli: w.locked().UnixMilli(), Payload: payload}, func(_ int, r any, err error) {
			results, errs = append(results, r), append(errs, err)
		})
		errs = append(errs, err)
	}
	w.set.SetHW(w.index, true)
	return results, errors.Join(errs...)
}

func (w *world) must(c any) any {
	w.t.Helper()
	r, err := w.commands(c)
	if err != nil {
		w.t.Fatalf("%T: %v", c, err)
	}
	return r[0]
}

func (w *world) create(k partition.Key, l Limits) {
	w.t.Helper()
	w.must(&partition.CreatePartition{Key: k, Name: fmt.Sprint("t", k.Topic[0])})
	w.limit(k.Topic, l)
	w.model[k] = &history{}
}

// write appends a batch whose records have these timestamps.
func (w *world) write(k partition.Key, size int, times ...int64) {
	w.t.Helper()
	b := batch.NewBuilder(batch.BuilderOptions{})
	newest := int64(-1)
	for _, t := range times {
		b.Add(t, nil, make([]byte, size))
		newest = max(newest, t)
	}
	built := b.Build()
	r := w.must(&partition.Produce{Key: k, Batch: built}).(partition.ProduceResult)
	h := w.model[k]
	h.batches = append(h.batches, written{first: r.BaseOffset, last: r.BaseOffset + int64(len(times)) - 1, bytes: int64(len(built)), time: newest})
}

// seal moves the whole tail into the store.
func (w *world) seal() {
	w.t.Helper()
	if err := w.sealer.Roll(context.Background()); err != nil {
		w.t.Fatal(err)
	}
	w.mu.Lock()
	extent := int(w.index) // the worker may write entries beside this
	w.mu.Unlock()
	for k, h := range w.model {
		v, _ := w.set.View(k)
		for i := range h.batches {
			if b := &h.batches[i]; b.stored == 0 && b.last >= v.LogStart {
				b.stored, b.extent = w.unix(), extent
			}
		}
	}
}

// run moves log starts until the returned function is called.
func (w *world) run(every time.Duration, log *slog.Logger) (changed chan struct{}, stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	changed = make(chan struct{}, 1)
	var wg sync.WaitGroup
	wg.Go(func() {
		Run(ctx, Options{
			Shard: w, Store: w.reader, Stats: &w.stats, Logger: log, Now: w.now, Changed: changed,
			Every:  func() time.Duration { return every },
			Limits: w.limitsOf,
		})
	})
	return changed, func() { cancel(); wg.Wait() }
}

func (w *world) limitsOf(id metadata.TopicID) (Limits, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	l, ok := w.limits[id]
	return l, ok
}

func (w *world) limit(id metadata.TopicID, l Limits) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.limits[id] = l
}

// The world is what a sealer reads and commits to.

func (w *world) Pending() (tiering.Pending, bool) {
	p, ok := w.set.SealPending()
	return tiering.Pending{Bytes: p.Bytes, OldestIndex: p.OldestIndex, OldestUnixMilli: p.OldestUnixMilli, LastIndex: p.LastIndex}, ok
}

func (w *world) Seal(maxBytes int64) (*format.SealRange, bool) { return w.set.Seal(maxBytes) }
func (w *world) Manifest() *format.Manifest                    { return w.set.Manifest() }

type payload []byte

func (p payload) Bytes() []byte { return p }
func (p payload) Release()      {}

func (w *world) Payload(index, _ uint64) (tiering.Payload, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return payload(w.payloads[index]), nil
}

func (w *world) CommitSegment(_ context.Context, row format.SegmentRow) (format.SegmentID, error) {
	r, err := w.commands(&partition.TierSegment{Row: row})
	if err != nil {
		return 0, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.segments = append(w.segments, row.Key)
	return r[0].(format.SegmentID), nil
}

func (w *world) CommitRun(_ context.Context, run format.RunRow, replaces []uint32, fence format.FenceRow, garbage []format.Name) error {
	_, err := w.commands(&partition.CommitRun{Run: run, Replaces: replaces, Fence: fence, Garbage: garbage})
	return err
}

func (w *world) Bounds(ref format.PartitionRef) tiering.Bounds {
	b := w.set.Bounds([]format.PartitionRef{ref}, nil)[0]
	return tiering.Bounds{Exists: b.Exists, Key: b.Key, Topic: b.Topic, From: b.LogStart, TieredEnd: b.TieredEnd}
}

// And it is the shard whose log starts are moved.

func (w *world) Partitions(after format.PartitionRef, limit int, dst []partition.Bounds) []partition.Bounds {
	return w.set.Partitions(after, limit, dst)
}

func (w *world) View(k partition.Key) (partition.View, bool) { return w.set.View(k) }

func (w *world) MoveLogStarts(_ context.Context, starts []partition.LogStart) error {
	w.mu.Lock()
	w.entries++
	w.mu.Unlock()
	r, err := w.commands(&partition.MoveLogStarts{Starts: starts})
	if err == nil && r[0] != len(starts) {
		err = fmt.Errorf("%v of %d log starts were moved", r[0], len(starts))
	}
	return err
}

// begins says by the rule in doc.go where a log is to begin, going over every
// batch that was ever written.
func (w *world) begins(k partition.Key) int64 {
	v, _ := w.set.View(k)
	l, now := w.limits[k.Topic], w.unix()
	all := w.model[k].batches
	for i := range all {
		b := &all[i]
		if b.last < v.LogStart {
			continue
		}
		// What would be left without it, and what must go with it.
		left := int64(0)
		for j := i + 1; j < len(all); j++ {
			if b.stored == 0 || all[j].extent != b.extent {
				left += all[j].bytes
			}
		}
		old := l.Age >= 0 && now-w.age(all, b, l) > l.Age
		if !old && (l.Bytes < 0 || left < l.Bytes) {
			return max(b.first, v.LogStart)
		}
	}
	return v.LogEnd
}

// age is the time that counts for a batch.
func (w *world) age(all []written, b *written, l Limits) int64 {
	now := w.unix()
	ahead := time.Duration(24 * time.Hour).Milliseconds()
	if l.Ahead >= 0 && l.Ahead < ahead {
		ahead = l.Ahead
	}
	says := func(t int64) bool { return t >= 0 && t <= now+ahead }
	if says(b.time) {
		return b.time
	}
	if b.stored == 0 {
		return now
	}
	newest := int64(-1)
	for i := range all {
		if all[i].extent == b.extent {
			newest = max(newest, all[i].time)
		}
	}
	if says(newest) {
		return newest
	}
	return max(b.stored, l.MirrorEnded)
}
