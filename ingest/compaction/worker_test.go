package compaction

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// world is a shard and its store: batches in memory, three to an extent.
type world struct {
	t     *testing.T
	mu    sync.Mutex
	parts []*log // ref is the index plus one
	looks int
	// reading is the log whose extents are gone over.
	reading *log
	cleans
	stats Stats
	turn  chan struct{}
	lines strings.Builder
	every time.Duration
	space int64
	ahead atomic.Int64 // of the clock by which records are old
	// tables are those of all topics.
	tables Tables
}

// cleans says what becomes of calls to Clean.
type cleans struct {
	fail, calls int
	together    int // the most partitions of a call
}

type log struct {
	topic   settings.Topic
	batches []batch.Batch
	firsts  []int64 // of the extents, as they were written
	written int
	end     int64
	cleaned partition.Cleaned
	lost    int  // the extent of this number cannot be read
	unknown bool // nor does the directory list it
	aborted []format.AbortedTransaction
	tail    []format.AbortedTransaction // aborted by markers that are not in the store
	open    int64                       // where a transaction begins that is under way; 0: none
}

var compacted = settings.Topic{Compacted: true, MinDirtyRatio: 0.5, MaxCompactionLagMs: math.MaxInt64, DeleteRetentionMs: 1000}

func newWorld(t *testing.T) *world {
	return &world{t: t, turn: make(chan struct{}, 1), every: 15 * time.Second, space: 1 << 20}
}

func (w *world) add(t settings.Topic) *log {
	l := &log{topic: t}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.parts = append(w.parts, l)
	return l
}

// write appends a batch for each call, one record for each key.
func (w *world) write(l *log, keys ...string) {
	bl := batch.NewBuilder(batch.BuilderOptions{BaseOffset: l.end})
	for _, k := range keys {
		bl.Add(time.Now().UnixMilli(), []byte(k), fmt.Append(nil, l.end))
	}
	w.append(l, bl.Build())
}

func (w *world) append(l *log, b batch.Batch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if l.written%3 == 0 {
		l.firsts = append(l.firsts, b.BaseOffset())
	}
	l.written++
	l.batches, l.end = append(l.batches, b), b.LastOffset()+1
}

// keys lists what a log has, as key@offset.
func (w *world) keys(l *log) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	var out []string
	for _, b := range l.batches {
		if err := batch.Iterate(b, func(r batch.Record) bool {
			out = append(out, fmt.Sprintf("%s@%d", r.Key, b.BaseOffset()+int64(r.OffsetDelta)))
			return true
		}); err != nil {
			w.t.Error(err)
		}
	}
	return strings.Join(out, " ")
}

func (w *world) expect(what string, l *log, want string) {
	w.t.Helper()
	if got := w.keys(l); got != want {
		w.t.Errorf("%s: expected %s, found %s", what, want, got)
	}
}

func (l *log) bytes() (all int64) {
	for _, b := range l.batches {
		all += int64(len(b))
	}
	return all
}

func numberOf(id metadata.TopicID) int { return int(id[0]) | int(id[1])<<8 }

func (w *world) bounds(i int) partition.Bounds {
	l := w.parts[i]
	return partition.Bounds{Ref: format.PartitionRef(i + 1), Exists: true, Key: partition.Key{Topic: metadata.TopicID{byte(i), byte(i >> 8)}}, TieredEnd: l.end, Decided: l.stable(),
		ColdBytes: l.bytes(), CleanedTo: l.cleaned.UpTo, CleanBytes: l.cleaned.Bytes}
}

func (w *world) Partitions(after format.PartitionRef, limit int, dst []partition.Bounds) []partition.Bounds {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := int(after); i < len(w.parts) && limit > 0; i++ {
		dst, limit = append(dst, w.bounds(i)), limit-1
	}
	return dst
}

func (w *world) Lent() []partition.Lent { return nil }

func (w *world) View(k partition.Key) (partition.View, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	b := w.bounds(numberOf(k.Topic))
	v := partition.View{Key: k, Ref: b.Ref, Topic: fmt.Sprint("topic-", b.Ref), TieredEnd: b.TieredEnd}
	v.SetAborted(w.parts[numberOf(k.Topic)].tail)
	return v, true
}

// stable is the last stable offset.
func (l *log) stable() int64 {
	if l.open > 0 {
		return l.open
	}
	return l.end
}

func (w *world) MarkCleaned(_ context.Context, cleaned []partition.Cleaned) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, c := range cleaned {
		if i > 0 && c.Ref <= cleaned[i-1].Ref {
			w.t.Error("marks are not in order")
		}
		w.parts[c.Ref-1].cleaned = c
	}
	return nil
}

func (w *world) Clean(_ context.Context, parts map[format.PartitionRef]*tiering.Cleaning) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls++
	w.together = max(w.together, len(parts))
	if w.fail > 0 {
		w.fail--
		return errors.New("refused")
	}
	for ref, c := range parts {
		l := w.parts[ref-1]
		if l.cleaned.UpTo == 0 {
			w.t.Error("readers do not know yet that there will be gaps")
		}
		var out []batch.Batch
		for _, b := range l.batches {
			nb, err := c.Filter(b)
			if err != nil {
				return err
			}
			if nb != nil {
				out = append(out, nb)
			}
		}
		before := l.bytes()
		l.batches = out
		c.Freed = before - l.bytes()
	}
	return nil
}

func (w *world) EachExtent(_ context.Context, p index.Partition, from int64, fn func(*index.Extent) bool) error {
	w.mu.Lock()
	w.looks++
	var extents []*index.Extent
	l := w.parts[p.Ref-1]
	for _, b := range l.batches {
		if n := len(extents); n == 0 || l.extent(extents[n-1].FirstOffset) != l.extent(b.BaseOffset()) {
			extents = append(extents, &index.Extent{FirstOffset: b.BaseOffset(), MaxTimestamp: -1})
		}
		x := extents[len(extents)-1]
		x.Bytes, x.MaxTimestamp = x.Bytes+int64(len(b)), max(x.MaxTimestamp, b.MaxTimestamp())
	}
	missing := 0
	if l.unknown {
		missing = l.lost
	}
	w.mu.Unlock()
	w.reading = l
	for i, x := range extents {
		if i+1 < len(extents) && extents[i+1].FirstOffset <= from {
			continue
		}
		if missing != 0 && l.extent(x.FirstOffset) == missing {
			x = &index.Extent{MaxTimestamp: -1, Lost: true}
		}
		if !fn(x) {
			break
		}
	}
	return nil
}

func (w *world) EachBatch(_ context.Context, x *index.Extent, fn func(batch.Batch) bool) error {
	if x.Lost {
		return errors.New("there is nothing to read")
	}
	l := w.reading
	w.mu.Lock()
	batches, lost := l.batches, l.lost
	w.mu.Unlock()
	for _, b := range batches {
		if n := l.extent(b.BaseOffset()); n == l.extent(x.FirstOffset) && n != lost && !fn(b) {
			break
		}
	}
	return nil
}

// extent numbers the extent of an offset, from 1.
func (l *log) extent(offset int64) int {
	return sort.Search(len(l.firsts), func(i int) bool { return l.firsts[i] > offset })
}

func (w *world) Aborted(_ context.Context, p index.Partition, _, _ int64) ([]format.AbortedTransaction, error) {
	return w.parts[p.Ref-1].aborted, nil
}

func (w *world) Listed(context.Context, index.Partition) error { return nil }

// run compacts until the returned function is called.
func (w *world) run() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		Run(ctx, Options{
			Shard: w, Store: w, Tables: w.tables, Turn: w.turn, Stats: &w.stats, Logger: slog.New(slog.NewTextHandler(&w.lines, nil)),
			Now:    func() time.Time { return time.Now().Add(time.Duration(w.ahead.Load())) },
			Limits: func() Limits { return Limits{Every: w.every, Memory: w.space, BytesPerSecond: 1 << 20} },
			Topic: func(id metadata.TopicID) (settings.Topic, bool) {
				w.mu.Lock()
				defer w.mu.Unlock()
				return w.parts[numberOf(id)].topic, true
			},
		})
	})
	return func() { cancel(); wg.Wait() }
}

func pass(d time.Duration) { <-time.After(d); synctest.Wait() }

func TestDirtyPartitionsAreCompacted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		l, plain := w.add(compacted), w.add(settings.Topic{Deletes: true})
		for range 4 {
			w.write(l, "a", "b", "a")
			w.write(plain, "a", "b", "a")
		}
		defer w.run()()
		pass(time.Minute)
		w.expect("all is dirty", l, "b@10 a@11")
		w.expect("not compacted", plain, "a@0 b@1 a@2 a@3 b@4 a@5 a@6 b@7 a@8 a@9 b@10 a@11")
		looks := w.looks
		w.write(l, "b")
		pass(time.Hour)
		w.expect("a little is dirty", l, "b@10 a@11 b@12")
		if w.looks != looks {
			t.Errorf("the directory was read %d times for a partition that cannot be due", w.looks-looks)
		}
		w.write(l, "c", "c", "c", "c")
		pass(time.Minute)
		w.expect("half is dirty", l, "a@11 b@12 c@16")
		if s := &w.stats; s.Rounds.Load() != 2 || s.Records.Load() != 19 || s.RecordsDropped.Load() != 14 || s.Failures.Load() != 0 {
			t.Errorf("%d rounds, %d records, %d dropped, %d failures", s.Rounds.Load(), s.Records.Load(), s.RecordsDropped.Load(), s.Failures.Load())
		}
	})
}

func TestLags(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		young, late := compacted, compacted
		young.MinCompactionLagMs = time.Hour.Milliseconds()
		late.MinDirtyRatio, late.MaxCompactionLagMs = 1, (2 * time.Hour).Milliseconds()
		y, l := w.add(young), w.add(late)
		for _, p := range []*log{y, l} {
			w.write(p, "a", "a")
			w.write(p, "a", "a")
			w.write(p, "a", "a")
		}
		defer w.run()()
		pass(30 * time.Minute)
		for range 3 {
			w.write(y, "a", "b") // an extent of its own
		}
		pass(25 * time.Minute)
		w.expect("too young", y, "a@0 a@1 a@2 a@3 a@4 a@5 a@6 b@7 a@8 b@9 a@10 b@11")
		pass(10 * time.Minute)
		w.expect("old enough in part", y, "a@5 a@6 b@7 a@8 b@9 a@10 b@11")
		pass(40 * time.Minute)
		w.expect("old enough", y, "a@10 b@11")
		w.expect("not late yet", l, "a@0 a@1 a@2 a@3 a@4 a@5")
		pass(20 * time.Minute)
		w.expect("late", l, "a@5")
	})
}

// TestClockGoesBack: what was put off by a clock that was a month ahead does not wait for
// that month.
func TestClockGoesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.ahead.Store(int64(30 * 24 * time.Hour))
		young := compacted
		young.MinCompactionLagMs = (60 * 24 * time.Hour).Milliseconds()
		l := w.add(young)
		w.write(l, "a", "a")
		defer w.run()()
		pass(10 * time.Minute)
		w.expect("too young", l, "a@0 a@1")
		w.mu.Lock()
		w.ahead.Store(0)
		l.topic = compacted
		w.mu.Unlock()
		pass(10 * time.Minute)
		w.expect("after the clock went back", l, "a@1")
	})
}

// TestMemoryIsShared: a partition with more keys than there is memory for takes
// several rounds, and small ones go together.
func TestMemoryIsShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.space = 20_000 // two maps as they begin, or one of some 700 keys
		topic := compacted
		topic.MinDirtyRatio = 0
		big := w.add(topic)
		for i := range 4000 {
			w.write(big, fmt.Sprint(i%2000))
		}
		defer w.run()()
		pass(10 * time.Minute)
		if n := strings.Count(w.keys(big), "@"); n != 2000 || big.cleaned.UpTo != 4000 || w.calls < 4 {
			t.Errorf("expected 2000 records, found %d, clean up to %d after %d rounds", n, big.cleaned.UpTo, w.calls)
		}
		calls := w.calls
		var small []*log
		for range 9 {
			small = append(small, w.add(compacted))
			w.write(small[len(small)-1], "a", "a")
		}
		pass(time.Minute)
		for _, l := range small {
			w.expect("small", l, "a@1")
		}
		if w.together < 2 || w.calls-calls > 5 {
			t.Errorf("%d rounds, at most %d partitions together", w.calls-calls, w.together)
		}
	})
}

func TestDamageIsOnePartitionsTrouble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		damaged, lost, unknown, sound := w.add(compacted), w.add(compacted), w.add(compacted), w.add(compacted)
		for _, l := range []*log{damaged, lost, unknown, sound} {
			for range 6 {
				w.write(l, "a")
			}
		}
		damaged.batches[2][batch.HeaderLen+4] ^= 1 // the CRC alone can tell
		lost.lost, unknown.lost, unknown.unknown = 2, 2, true
		defer w.run()()
		pass(time.Minute)
		w.expect("sound", sound, "a@5")
		w.expect("up to what is lost", lost, "a@2 a@3 a@4 a@5")
		w.expect("up to what the directory has lost", unknown, "a@2 a@3 a@4 a@5")
		if n := strings.Count(w.lines.String(), "topic-1"); n != 1 {
			t.Errorf("the damaged partition is named %d times:\n%s", n, w.lines.String())
		}
		w.mu.Lock()
		lost.lost, unknown.lost = 0, 0
		damaged.batches[2][batch.HeaderLen+4] ^= 1
		w.mu.Unlock()
		pass(2 * time.Hour)
		w.expect("found again", lost, "a@5")
		w.expect("listed again", unknown, "a@5")
		w.expect("whole again", damaged, "a@5")
	})
}

func TestFailuresAreTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		l := w.add(compacted)
		w.write(l, "a", "a")
		w.fail = 3
		defer w.run()()
		pass(10 * time.Minute)
		w.expect("in the end", l, "a@1")
		if lines := strings.Count(w.lines.String(), "\n"); w.calls != 4 || lines != 2 {
			t.Errorf("%d calls, log:\n%s", w.calls, w.lines.String())
		}
	})
}

// TestOneRoundAtATime: a shard waits while another one of the broker has the turn.
func TestOneRoundAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		l := w.add(compacted)
		w.write(l, "a", "a")
		w.turn <- struct{}{}
		defer w.run()()
		pass(time.Hour)
		w.expect("another has the turn", l, "a@0 a@1")
		<-w.turn
		pass(time.Minute)
		w.expect("its turn", l, "a@1")
	})
}

// What is written in a transaction waits for its end, and so does everything behind it.
func TestOpenTransactionsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		l := w.add(compacted)
		w.write(l, "a", "a", "b")
		p := &batch.Producer{ID: 5}
		w.append(l, batch.NewBuilder(batch.BuilderOptions{BaseOffset: 3, Producer: p, Transactional: true}).Add(1, []byte("b"), []byte("undecided")).Build())
		w.write(l, "a")
		w.mu.Lock()
		l.open = 3
		w.mu.Unlock()
		defer w.run()()
		pass(time.Minute)
		w.expect("open", l, "a@1 b@2 b@3 a@4")
		w.append(l, batch.NewBuilder(batch.BuilderOptions{BaseOffset: 5, Producer: p, Transactional: true, Control: true}).Add(1, []byte{0, 0, 0, 1}, []byte{0}).Build())
		w.mu.Lock()
		l.open = 0
		w.mu.Unlock()
		pass(time.Hour)
		w.expect("committed", l, "b@3 a@4 \x00\x00\x00\x01@5")
	})
}

// The first record counts as clean before any round has succeeded, though it may be aborted.
func TestAbortedFirstRecordGoesAfterAFailedRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		l := w.add(compacted)
		w.append(l, batch.NewBuilder(batch.BuilderOptions{Producer: &batch.Producer{ID: 5}, Transactional: true}).Add(1, []byte("a"), []byte("aborted")).Build())
		l.written = 0 // another extent
		w.write(l, "b", "b")
		l.tail, w.fail = []format.AbortedTransaction{{ProducerID: 5, LastOffset: 3}}, 1
		defer w.run()()
		pass(time.Hour)
		w.expect("second round", l, "b@2")
	})
}

func TestAbortedRecordsReplaceNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		l := w.add(compacted)
		w.write(l, "a", "a", "b")
		p := &batch.Producer{ID: 5}
		w.append(l, batch.NewBuilder(batch.BuilderOptions{BaseOffset: 3, Producer: p, Transactional: true}).Add(1, []byte("a"), []byte("aborted")).Build())
		w.append(l, batch.NewBuilder(batch.BuilderOptions{BaseOffset: 4, Producer: p, Transactional: true, Control: true}).Add(1, []byte{0, 0, 0, 0}, []byte{0}).Build())
		l.aborted = []format.AbortedTransaction{{ProducerID: 5, FirstOffset: 3, LastOffset: 4}}
		hot := w.add(compacted)
		w.write(hot, "a", "a")
		w.append(hot, batch.NewBuilder(batch.BuilderOptions{BaseOffset: 2, Producer: p, Transactional: true}).Add(1, []byte("a"), []byte("aborted")).Build())
		hot.tail = []format.AbortedTransaction{{ProducerID: 5, FirstOffset: 2, LastOffset: 3}}
		defer w.run()()
		pass(time.Minute)
		w.expect("aborted", l, "a@1 b@2 \x00\x00\x00\x00@4")
		w.expect("aborted in the tail", hot, "a@1")
	})
}

func TestRecordsWithoutTimestampsWaitForTheLagInTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		uploaded := time.Now().UnixMilli()
		w.tables.Stored = func(context.Context, *index.Extent) (int64, error) { return uploaded, nil }

		topic := compacted
		topic.MinCompactionLagMs = time.Hour.Milliseconds()
		l := w.add(topic)
		for range 3 {
			w.append(l, batch.NewBuilder(batch.BuilderOptions{BaseOffset: l.end}).Add(-1, []byte("a"), []byte("v")).Build())
		}

		defer w.run()()
		pass(55 * time.Minute)
		w.expect("too young", l, "a@0 a@1 a@2")
		pass(10 * time.Minute)
		w.expect("old enough", l, "a@2")
	})
}
