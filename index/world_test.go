package index_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand"
	"slices"
	"testing"
	"time"

	"thermocline/index"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
)

// world is a shard that is written, sealed and merged while objects get lost,
// hang and come back, and its leader changes; with what each segment holds, to
// tell what must still be readable.
type world struct {
	t      *testing.T
	rng    *rand.Rand
	shard  *tieringtest.Shard
	store  *faulty.Store
	sealer *tiering.Sealer
	term   uint64
	// written holds each batch with its Raft index.
	written map[format.PartitionRef][]stored
	rows    []format.SegmentRow
	lost    map[string]bool
	ever    map[string]bool // lost at some time
	runs    []format.RunRow // lost ones
	inner   bool            // there may be inner runs
}

type stored struct {
	batch.Batch
	index uint64
}

const worldPartitions = 4

func (w *world) lead() {
	if w.sealer != nil {
		w.sealer.Stop()
	}
	w.term++
	// The smaller bound makes an inner run of every merge, the larger one none.
	bound := []int64{70 << 10, 700 << 10}[w.rng.Intn(2)]
	w.inner = w.inner || bound == 70<<10
	s, err := tiering.Start(tiering.Options{Cluster: cluster, Shard: 1, Term: w.term, Source: w.shard, Committer: w.shard, Store: w.store,
		SegmentBytes: 1 << 40, SegmentAge: time.Hour, Tick: time.Hour, PaceFactor: -1, RunBytes: bound,
		GatherBytes:    []int64{2 << 10, 0}[w.rng.Intn(2)],
		AttemptTimeout: 20 * time.Millisecond, BackoffMin: time.Millisecond, BackoffMax: 2 * time.Millisecond,
		Committed: func(row format.SegmentRow, _ []byte) { w.rows = append(w.rows, row) }})
	if err != nil {
		w.t.Fatal(err)
	}
	w.sealer = s
}

// seal writes a few batches and brings them into the store.
func (w *world) seal() {
	w.shard.Epoch = int32(w.term)
	for range 1 + w.rng.Intn(2) {
		var refs []format.PartitionRef
		for ref := range format.PartitionRef(worldPartitions) {
			if w.rng.Intn(2) == 0 {
				refs = append(refs, ref)
			}
		}
		if len(refs) == 0 {
			continue
		}
		w.shard.Append(refs, func(ref format.PartitionRef, next int64) batch.Batch { return small(w.rng, ref, next) })
		for _, ref := range refs {
			all := w.shard.Partition(ref).Batches
			w.written[ref] = append(w.written[ref], stored{all[len(all)-1], w.shard.Index()})
		}
	}
	if err := w.sealer.Roll(background(w.t)); err != nil {
		w.t.Fatalf("roll: %v", err)
	}
}

func (w *world) settle() {
	if err := w.sealer.Settle(background(w.t)); err != nil {
		w.t.Fatalf("the directory never settles: %v; %+v", err, w.sealer.Stats())
	}
}

// trim moves a partition's log start.
func (w *world) trim() {
	p := w.shard.Partition(format.PartitionRef(w.rng.Intn(worldPartitions)))
	w.shard.SetLogStart(p.Ref, p.From+w.rng.Int63n(p.TieredEnd()-p.From+1)/2)
}

// reclaim looks for what is dead, or passes a partition through a filter that changes
// nothing. Both may fail when something is lost.
func (w *world) reclaim(sound bool) {
	var err error
	if w.rng.Intn(2) == 0 {
		err = w.sealer.Reclaim(background(w.t))
	} else {
		p := w.shard.Partition(format.PartitionRef(w.rng.Intn(worldPartitions)))
		sound = sound && !w.inner // those too large for one run are not compacted
		same := func(b batch.Batch) (batch.Batch, error) { return b, nil }
		err = w.sealer.Clean(background(w.t), map[format.PartitionRef]*tiering.Cleaning{p.Ref: {UpTo: p.From + w.rng.Int63n(p.Next-p.From+1), Filter: same}})
	}
	if err != nil && sound && !errors.Is(err, object.ErrUnavailable) { // a busy machine is slow to answer
		w.t.Fatalf("nothing is lost, and: %v", err)
	}
}

// collect deletes what no commit refers to any more.
func (w *world) collect() {
	var keys []string
	for _, n := range w.shard.TakeGarbage() {
		keys = append(keys, format.ObjectKey(cluster, n.Key()))
	}
	if failed, err := w.store.Unwrap().Delete(background(w.t), keys); err != nil || len(failed) > 0 {
		w.t.Fatal(failed, err)
	}
}

func (w *world) ail(key string, a faulty.Ailment) {
	w.store.SetObject(format.ObjectKey(cluster, key), a)
}

// lose loses one object for good.
func (w *world) lose(withRuns bool) {
	m := w.shard.Manifest()
	switch n := w.rng.Intn(6); {
	case n == 0 && m.Fence.Key != "":
		w.ail(m.Fence.Key, faulty.Ailment{Lost: true})
	case n == 1 && withRuns && len(m.Runs) > 0:
		r := m.Runs[w.rng.Intn(len(m.Runs))]
		w.runs = append(w.runs, r)
		w.ail(r.Key, faulty.Ailment{Lost: true})
	case len(w.rows) > 0:
		key := w.rows[len(w.rows)-1-w.rng.Intn(min(len(w.rows), 20))].Key
		w.lost[key], w.ever[key] = true, true
		w.ail(key, faulty.Ailment{Lost: true})
	}
}

// heal brings a lost segment back.
func (w *world) heal() {
	for key := range w.lost {
		delete(w.lost, key)
		w.ail(key, faulty.Ailment{})
		return
	}
}

// gone tells whether a batch is in a lost segment, and whether it may be
// unreadable since the run that led to it is lost: a run is written again only
// when all of its segments are there, and so is the run before it.
func (w *world) gone(b stored) (lost, hidden bool) {
	row := &w.rows[slices.IndexFunc(w.rows, func(r format.SegmentRow) bool { return r.FirstIndex <= b.index && b.index <= r.LastIndex })]
	for _, r := range w.runs {
		hidden = hidden || r.First <= row.ID && row.ID <= r.Last && w.hopeless(r)
	}
	return w.lost[row.Key], hidden
}

func (w *world) hopeless(r format.RunRow) bool {
	return slices.ContainsFunc(w.rows[r.First-1:r.Last], func(s format.SegmentRow) bool { return w.ever[s.Key] }) ||
		slices.ContainsFunc(w.runs, func(o format.RunRow) bool { return o.Last+1 == r.First && w.hopeless(o) })
}

func (w *world) check() {
	w.t.Helper()
	b := &bucket{shard: w.shard}
	r := newReader(w.t, w.store, index.Options{BackoffMin: time.Millisecond, BackoffMax: time.Millisecond})
	defer r.Close()
	for ref, all := range w.written {
		p := b.partition(ref)
		whole := true
		var there []stored
		firstLost := int64(math.MaxInt64)
		for _, x := range all {
			if x.LastOffset() < p.LogStart {
				continue
			}
			lost, hidden := w.gone(x)
			if whole = whole && !lost && !hidden; !lost {
				there = append(there, x)
			} else {
				firstLost = min(firstLost, x.BaseOffset())
			}
			at := max(p.LogStart, x.BaseOffset()+w.rng.Int63n(int64(x.LastOffsetDelta())+1))
			d, err := r.Read(background(w.t), index.ReadRequest{Partition: p, Offset: at, MaxBytes: 1, MinOne: true})
			var named *index.ObjectError
			switch {
			case err == nil && len(d.Pieces) == 1 && x.BaseOffset() < p.LogStart && bytes.Equal(w.from(p.LogStart, d.Pieces[0]), w.from(p.LogStart, x.Batch)):
			case err == nil && len(d.Pieces) == 1 && bytes.Equal(d.Pieces[0], x.Batch): // lost or not: it may have been moved before
			case err != nil && (lost || hidden) && errors.Is(err, object.ErrNotFound) && errors.As(err, &named):
			default:
				w.t.Fatalf("partition %d, offset %d (lost %v, hidden %v): %+v, %v", ref, at, lost, hidden, d, err)
			}
			if err == nil {
				d.Release()
			}
		}
		if len(w.runs) == 0 && len(w.ever) == len(w.lost) {
			w.checkTimes(r, p, there, firstLost)
		}
		if whole {
			w.checkEpochs(r, p, slices.DeleteFunc(slices.Clone(all), func(x stored) bool { return x.LastOffset() < p.LogStart }))
		}
	}
}

// from is a batch without the records below an offset, which a purge may have taken out of it.
func (w *world) from(offset int64, b batch.Batch) batch.Batch {
	out, err := batch.Retain(b, batch.KeepHorizon, func(r batch.Record) bool { return b.BaseOffset()+int64(r.OffsetDelta) >= offset })
	if err != nil {
		w.t.Fatal(err)
	}
	return out
}

// checkTimes compares look-ups by time with the records that are left. One may fail if a lost record lies before its answer.
func (w *world) checkTimes(r *index.Reader, p index.Partition, there []stored, firstLost int64) {
	w.t.Helper()
	var recs []index.Found
	for _, x := range there {
		if !x.IsControl() {
			if err := batch.Iterate(x.Batch, func(rec batch.Record) bool {
				if o := x.BaseOffset() + int64(rec.OffsetDelta); o >= p.LogStart {
					recs = append(recs, index.Found{Offset: o, Timestamp: rec.Timestamp, Epoch: x.LeaderEpoch()})
				}
				return true
			}); err != nil {
				w.t.Fatal(err)
			}
		}
	}
	most := index.Found{Timestamp: -1, Offset: -1}
	for _, rec := range recs {
		if rec.Timestamp > most.Timestamp {
			most = rec
		}
	}
	if f, ok, err := r.MaxTimestamp(background(w.t), p, 0); err != nil || ok != (len(recs) > 0) || ok && f != most {
		w.t.Fatalf("partition %d: largest timestamp: expected %+v, found %+v, %v, %v", p.Ref, most, f, ok, err)
	}
	for range 10 {
		if len(recs) == 0 {
			return
		}
		ts := recs[w.rng.Intn(len(recs))].Timestamp + int64(w.rng.Intn(2))
		i := slices.IndexFunc(recs, func(f index.Found) bool { return f.Timestamp >= ts })
		f, ok, err := r.OffsetForTime(background(w.t), p, 0, ts)
		if errors.Is(err, object.ErrNotFound) && firstLost < p.TieredEnd && (i < 0 || firstLost < recs[i].Offset) {
			continue
		}
		if err != nil || ok != (i >= 0) || ok && f != recs[i] {
			w.t.Fatalf("partition %d, time %d: expected record %d of %d, found %+v, %v, %v", p.Ref, ts, i, len(recs), f, ok, err)
		}
	}
}

func (w *world) checkEpochs(r *index.Reader, p index.Partition, all []stored) {
	w.t.Helper()
	for epoch := int32(0); epoch <= int32(w.term)+1; epoch++ {
		want, end := int32(-1), p.TieredEnd
		for _, x := range all {
			if x.LeaderEpoch() <= epoch {
				want = x.LeaderEpoch()
			} else {
				end = x.BaseOffset()
				break
			}
		}
		found, e, ok, err := r.EpochEnd(background(w.t), p, epoch)
		if err != nil || ok != (want >= 0) || ok && (found != want || e != end) {
			w.t.Fatalf("partition %d, epoch %d: expected %d up to %d, found %d, %d, %v, %v", p.Ref, epoch, want, end, found, e, ok, err)
		}
	}
}

// TestWorlds: whatever is lost takes itself along and nothing else, sealing and
// the directory go on, and the directory stays short.
func TestWorlds(t *testing.T) {
	for seed := range int64(9) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			w := &world{t: t, rng: rand.New(rand.NewSource(seed)), shard: tieringtest.New(1), store: faulty.New(memory.New(memory.Options{}), uint64(seed)),
				written: map[format.PartitionRef][]stored{}, lost: map[string]bool{}, ever: map[string]bool{}}
			w.lead()
			defer func() { w.sealer.Stop() }()
			sick := ""
			for step := range 300 {
				w.seal()
				switch n := w.rng.Intn(100); {
				case n < 4 && seed%3 > 0:
					w.lose(seed%3 == 2)
				case n < 5 && seed%3 == 2:
					w.heal()
				case n < 8:
					w.lead()
				case n < 11 && sick == "": // the newest segment hangs for a while
					sick = w.rows[len(w.rows)-1].Key
					w.ail(sick, faulty.Ailment{Hangs: true})
				case n < 20 && sick != "":
					w.ail(sick, faulty.Ailment{Lost: w.lost[sick]})
					sick = ""
				case n > 95 && seed%2 == 1:
					w.trim()
				case n > 90 && n <= 95:
					w.reclaim(seed%3 == 0 && sick == "")
				}
				if step%100 == 99 {
					if sick != "" {
						w.ail(sick, faulty.Ailment{Lost: w.lost[sick]})
						sick = ""
					}
					w.settle()
					if m := w.shard.Manifest(); len(m.LevelZero()) >= 8 || len(m.Runs) > 7*4 {
						t.Fatalf("%d segments in level 0, %d runs", len(m.LevelZero()), len(m.Runs))
					}
					w.collect()
					w.check()
				}
			}
		})
	}
}
