package compact

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

var seeds = flag.Int("compact.seeds", 30, "how many random logs are compacted")

const retention = 1000 // delete.retention.ms

// record is what a client wrote.
type record struct {
	timestamp  int64
	key, value []byte // no key: a marker
	aborted    bool
}

// world is a partition in the store while it is written to, compacted in rounds that
// may end anywhere, and read. written is the truth.
type world struct {
	rng     *rand.Rand
	bugs    Bugs
	now     int64
	written []record        // by offset
	runs    [][]batch.Batch // oldest first
	end     int64
	clean   int64
	txns    []format.AbortedTransaction
	reader  reader
	// newestFirst opens the rule that older runs are rewritten before newer ones.
	newestFirst bool
}

// reader is a consumer that takes some batches at a time and builds a table.
type reader struct {
	began, next int64
	table       map[string][]byte
}

func newWorld(seed uint64) *world {
	w := &world{rng: rand.New(rand.NewPCG(seed, 1)), now: 1_000_000}
	w.reader = reader{began: w.now, table: map[string][]byte{}}
	return w
}

func (w *world) run(steps int) error {
	for range steps {
		w.now += w.rng.Int64N(retention / 2)
		var err error
		switch w.rng.IntN(3) {
		case 0:
			w.write()
		case 1:
			err = w.round()
		case 2:
			err = w.read()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// write appends a run of a few batches.
func (w *world) write() {
	var run []batch.Batch
	for range 1 + w.rng.IntN(5) {
		if w.rng.IntN(4) == 0 {
			run = append(run, w.transaction()...)
		} else {
			run = append(run, w.batch(nil, false))
		}
	}
	w.runs = append(w.runs, run)
	if len(w.runs) > 6 { // two neighbours are merged
		i := w.rng.IntN(len(w.runs) - 1)
		w.runs = slices.Replace(w.runs, i, i+2, slices.Concat(w.runs[i], w.runs[i+1]))
	}
}

func (w *world) batch(p *batch.Producer, aborted bool) batch.Batch {
	codec := batch.Codec(w.rng.IntN(20))
	if codec > batch.Zstd {
		codec = batch.None // the others take most of the time
	}
	bl := batch.NewBuilder(batch.BuilderOptions{BaseOffset: w.end, LeaderEpoch: 3, Codec: codec, Producer: p, Transactional: p != nil})
	for range 1 + w.rng.IntN(6) {
		r := record{timestamp: w.now - w.rng.Int64N(100), aborted: aborted, key: fmt.Appendf(nil, "k%d", w.rng.IntN(12))}
		if w.rng.IntN(3) > 0 {
			r.value = fmt.Appendf([]byte{}, "v%d", w.end)
		}
		bl.Add(r.timestamp, r.key, r.value, batch.Header{Key: []byte("h"), Value: r.value})
		w.written = append(w.written, r)
		w.end++
	}
	return bl.Build()
}

// transaction is some batches of a producer and their marker.
func (w *world) transaction() []batch.Batch {
	p := &batch.Producer{ID: w.rng.Int64N(3), Sequence: int32(w.end)}
	t := format.AbortedTransaction{ProducerID: p.ID, FirstOffset: w.end}
	aborted := w.rng.IntN(2) == 0
	var out []batch.Batch
	for range 1 + w.rng.IntN(2) {
		out = append(out, w.batch(p, aborted))
	}
	kind := byte(1)
	if aborted {
		kind = 0
		t.LastOffset = w.end
		w.txns = append(w.txns, t)
	}
	marker := batch.NewBuilder(batch.BuilderOptions{BaseOffset: w.end, Producer: p, Transactional: true, Control: true})
	w.written = append(w.written, record{})
	w.end++
	return append(out, marker.Add(w.now, []byte{0, 0, 0, kind}, []byte{0, 0, 0, 0, 0, 0}).Build())
}

// round compacts, and may be cut off after any commit.
func (w *world) round() error {
	m := NewMap(w.clean, 0, w.txns)
	m.slots, m.homesMax = make([]slot, 4+spare), 10 // room for nine keys
	for _, run := range w.runs {
		for _, b := range run {
			if b.LastOffset() < w.clean {
				continue
			}
			ok, err := m.Add(b)
			if err != nil {
				return err
			}
			if !ok {
				goto full
			}
		}
	}
full:
	if len(w.runs) > 0 && m.End() <= w.clean && w.clean < w.end {
		return fmt.Errorf("a round from %d makes no progress", w.clean)
	}
	f := Plant(Round{Newest: m, DeleteRetention: retention, Now: func() int64 { return w.now }, Aborted: w.txns}, w.bugs)
	for i := range w.runs {
		if w.rng.IntN(8) == 0 {
			return nil
		}
		if w.newestFirst {
			i = len(w.runs) - 1 - i
		}
		run, err := filter(f, w.runs[i])
		if err != nil {
			return err
		}
		w.runs[i] = run
		if err := w.check(); err != nil {
			return err
		}
		if w.rng.IntN(4) == 0 {
			w.now += w.rng.Int64N(retention / 4)
			if err := w.read(); err != nil {
				return err
			}
		}
	}
	w.clean = m.End()
	return w.checkClean()
}

// filter rewrites a run. What has not changed must be the same bytes.
func filter(f *Planted, run []batch.Batch) ([]batch.Batch, error) {
	var out []batch.Batch
	for _, b := range run {
		before := bytes.Clone(b)
		nb, err := f.Batch(b)
		if err != nil {
			return nil, err
		}
		if !bytes.Equal(before, b) {
			return nil, fmt.Errorf("the batch at %d was written to", b.BaseOffset())
		}
		if nb == nil {
			continue
		}
		if nb.Count() == b.Count() && b.Count() > 0 && &nb[0] != &b[0] {
			if _, set := b.DeleteHorizon(); set {
				return nil, fmt.Errorf("the batch at %d was made again for nothing", b.BaseOffset())
			}
		}
		out = append(out, nb)
	}
	return out, nil
}

// each calls fn for the log's batches, and for their records that are no markers.
func (w *world) each(from int64, fn func(b batch.Batch, r *batch.Record) error) error {
	for _, run := range w.runs {
		for _, b := range run {
			if b.LastOffset() < from {
				continue
			}
			if err := b.CheckCRC(); err != nil {
				return err
			}
			err := fn(b, nil)
			stop := batch.Iterate(b, func(r batch.Record) bool {
				if !b.IsControl() && err == nil && b.BaseOffset()+int64(r.OffsetDelta) >= from {
					err = fn(b, &r)
				}
				return err == nil
			})
			if err = errors.Join(err, stop); err != nil {
				return err
			}
		}
	}
	return nil
}

// check compares the log with what was written.
func (w *world) check() error {
	table := map[string][]byte{}
	open := map[int64]bool{}
	next := int64(0)
	err := w.each(0, func(b batch.Batch, r *batch.Record) error {
		if r == nil {
			if b.BaseOffset() < next {
				return fmt.Errorf("the batch at %d begins before %d", b.BaseOffset(), next)
			}
			next = b.LastOffset() + 1
			if open[b.ProducerID()] = !b.IsControl(); !b.IsTransactional() {
				delete(open, b.ProducerID())
			}
			return nil
		}
		offset := b.BaseOffset() + int64(r.OffsetDelta)
		if offset >= w.end {
			return fmt.Errorf("there is a record at %d, the log ends at %d", offset, w.end)
		}
		o := &w.written[offset]
		if !bytes.Equal(o.key, r.Key) || !bytes.Equal(o.value, r.Value) || (o.value == nil) != (r.Value == nil) || o.timestamp != r.Timestamp {
			return fmt.Errorf("offset %d: expected %d %s=%s, found %d %s=%s", offset, o.timestamp, o.key, o.value, r.Timestamp, r.Key, r.Value)
		}
		if b.MaxTimestamp() < r.Timestamp {
			return fmt.Errorf("offset %d: time %d, the batch's maximum is %d", offset, r.Timestamp, b.MaxTimestamp())
		}
		if !o.aborted {
			put(table, r)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if next != w.end {
		return fmt.Errorf("a reader gets to %d, the log ends at %d", next, w.end)
	}
	for p, open := range open {
		if open {
			return fmt.Errorf("a transaction of producer %d has lost its marker", p)
		}
	}
	return w.compare(table)
}

func put(table map[string][]byte, r *batch.Record) {
	if r.Value == nil {
		delete(table, string(r.Key))
	} else {
		table[string(r.Key)] = bytes.Clone(r.Value)
	}
}

// compare holds a table against what was written and not aborted.
func (w *world) compare(table map[string][]byte) error {
	want := map[string][]byte{}
	for _, o := range w.written {
		if o.key != nil && !o.aborted {
			put(want, &batch.Record{Key: o.key, Value: o.value})
		}
	}
	for key, v := range want {
		if !bytes.Equal(v, table[key]) {
			return fmt.Errorf("key %s: expected %s, found %s", key, v, table[key])
		}
	}
	if len(want) != len(table) {
		return fmt.Errorf("expected %d keys, found %d: deleted ones are back", len(want), len(table))
	}
	return nil
}

// checkClean wants at most one record of each key in what was cleaned.
func (w *world) checkClean() error {
	seen := map[string]int64{}
	return w.each(0, func(b batch.Batch, r *batch.Record) error {
		if r == nil || b.LastOffset() >= w.clean {
			return nil
		}
		offset := b.BaseOffset() + int64(r.OffsetDelta)
		if old, ok := seen[string(r.Key)]; ok {
			return fmt.Errorf("clean up to %d, key %s is at %d and at %d", w.clean, r.Key, old, offset)
		}
		seen[string(r.Key)] = offset
		return nil
	})
}

// read lets the consumer go on by some batches. Each that takes no longer than
// delete.retention.ms ends with the right table.
func (w *world) read() error {
	c := &w.reader
	batches := 1 + w.rng.IntN(8)
	stop := errors.New("enough")
	err := w.each(c.next, func(b batch.Batch, r *batch.Record) error {
		if r == nil {
			if batches--; batches < 0 {
				return stop
			}
			c.next = b.LastOffset() + 1
			return nil
		}
		if !w.aborted(b) {
			put(c.table, r)
		}
		return nil
	})
	if errors.Is(err, stop) || err == nil && c.next < w.end {
		return nil
	}
	if err == nil && w.now-c.began < retention {
		if err = w.compare(c.table); err != nil {
			err = fmt.Errorf("a consumer: %w", err)
		}
	}
	w.reader = reader{began: w.now, table: map[string][]byte{}}
	return err
}

func (w *world) aborted(b batch.Batch) bool { return byProducer(w.txns).has(b) }

func TestRandomLogs(t *testing.T) {
	for seed := range uint64(*seeds) {
		if err := newWorld(seed).run(80); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

func TestPlantedBugs(t *testing.T) {
	for name, plant := range map[string]func(*world){
		"DropNewest":     func(w *world) { w.bugs.DropNewest = true },
		"DropTombstones": func(w *world) { w.bugs.DropTombstones = true },
		"DropEmptyEnd":   func(w *world) { w.bugs.DropEmptyEnd = true },
		"DropMarkers":    func(w *world) { w.bugs.DropMarkers = true },
		"EarlyHorizon":   func(w *world) { w.bugs.EarlyHorizon = true },
		"MoveOffsets":    func(w *world) { w.bugs.MoveOffsets = true },
		"newest first":   func(w *world) { w.newestFirst = true },
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(200) {
				w := newWorld(seed)
				plant(w)
				if err := w.run(80); err != nil {
					t.Logf("seed %d: %v", seed, err)
					return
				}
			}
			t.Error("nobody noticed")
		})
	}
}
