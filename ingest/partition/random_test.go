package partition

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/wal/shard"
)

var (
	seedFlag  = flag.Uint64("seed", 0, "run only this seed of the random tests")
	seedsFlag = flag.Int("seeds", 100, "how many seeds the random tests run")
)

// world drives a leader and a follower against the model through one random
// list of operations.
type world struct {
	rng       *rand.Rand
	m         *model
	leader    *Planted
	follower  *Planted
	behind    []entry // applied on the leader, not yet on the follower
	flight    []entry // prepared, not yet applied
	sent      []modelFlight
	sentSlots []sentSlot // coordinator writes in flight, in order
	measured  uint64     // entry of the newest command that says what the store has
	names     uint64     // of objects
	dropped   map[producerKey]droppedBatch
	index     uint64
	term      uint64
	time      int64
	pace      int64 // ms between entries, at most
	ticket    uint64
	next      map[producerKey]int32 // what each producer will send next
	epochs    map[int64]int16
	fault     error
}

// modelFlight is one item of a partition's log or of a producer in flight.
type modelFlight struct {
	entry  uint64
	ticket uint64
	ref    format.PartitionRef
	n      int64 // offsets that it takes
	modelEvent
}

func newWorld(seed uint64, bugs Bugs) *world {
	o := Options{Shard: 7}
	return &world{rng: rand.New(rand.NewPCG(seed, 1)), m: newModel(), leader: Plant(o, bugs), follower: Plant(o, bugs),
		dropped: map[producerKey]droppedBatch{}, index: 1, term: 1, time: 1 << 40, next: map[producerKey]int32{}, epochs: map[int64]int16{}}
}

func (w *world) key() Key { return key(byte(w.rng.IntN(2)), int32(w.rng.IntN(3))) }

// command draws a command; most are batches.
func (w *world) command() any {
	switch n := w.rng.IntN(100); {
	case n < 6:
		return &CreatePartition{Key: w.key(), Name: "t", EpochBase: int32(w.rng.IntN(3)), Config: map[string]string{"n": fmt.Sprint(w.rng.IntN(9))}}
	case n < 7:
		return &DeletePartition{Key: w.key()}
	case n >= 28 && n < 34:
		return w.storeCommand()
	case n < 9:
		return &SetConfig{Topic: metadata.TopicID(w.key().Topic), Revision: int64(w.rng.IntN(9)), Config: map[string]string{"s": fmt.Sprint(n)}}
	case n < 12:
		k := w.key()
		v, _ := w.leader.View(k)
		return &DeleteRecords{Key: k, Offset: v.LogStart - 1 + w.rng.Int64N(v.LogEnd-v.LogStart+2)}
	case n < 13:
		return &AllocateProducerIDs{Count: 1 + w.rng.Int64N(5)}
	case n >= 18 && n < 28:
		return w.coordinatorWrite()
	case n < 18:
		if r, ok := w.leader.Seal(1 + w.rng.Int64N(2000)); ok {
			if w.fault = w.m.verifySealed(r); r.Last > w.m.hw {
				w.fault = fmt.Errorf("sealed up to %d, above the acknowledged %d", r.Last, w.m.hw)
			}
			return &TierSegment{Row: rowOf(r)}
		}
		return &AllocateProducerIDs{Count: 1}
	}
	k, n := w.key(), 1+w.rng.IntN(3)
	if w.rng.IntN(3) == 0 {
		return w.transactional(k)
	}
	if w.rng.IntN(3) == 0 {
		return &Produce{Key: k, Batch: plain(n, w.rng.Int64N(50))}
	}
	id := w.rng.Int64N(4)
	if w.rng.IntN(40) == 0 {
		w.epochs[id]++
		for pk := range w.next {
			if pk.id == id {
				delete(w.next, pk)
			}
		}
	}
	pk := producerKey{id: id}
	if p := w.m.find(k); p != nil {
		pk.ref = p.ref
	}
	seq := w.next[pk]
	if seq > 0 && w.rng.IntN(5) == 0 {
		seq = w.rng.Int32N(seq + 2) // a repeat or a gap
		n = 1
	} else {
		n = 1
		w.next[pk] = seq + int32(n)
	}
	return &Produce{Key: k, Batch: from(id, 1+w.epochs[id]-int16(w.rng.IntN(20)/19), seq, n)}
}

// storeCommand draws what deletion, merge and compaction propose.
func (w *world) storeCommand() any {
	if n := w.rng.IntN(4); n == 0 && len(w.m.garbage) > 0 {
		c := &Collected{UpTo: w.m.garbage[w.rng.IntN(len(w.m.garbage))].index}
		if w.rng.IntN(3) == 0 {
			c.Spared = []uint64{w.m.garbage[0].index}
		}
		return c
	} else if n < 2 {
		return w.commitRun()
	}
	if w.measured > w.m.index { // one at a time, as a leader does
		return &AllocateProducerIDs{Count: 1}
	}
	w.measured = w.index + 1
	moves, cleaned := &MoveLogStarts{}, &MarkCleaned{}
	for _, b := range w.leader.Partitions(0, 100, nil) {
		p := w.m.byRef(b.Ref)
		// Within the store, or a segment on its way would be counted too high.
		to := b.LogStart + w.rng.Int64N(b.TieredEnd-b.LogStart+1)
		if w.rng.IntN(2) == 0 {
			moves.Starts = append(moves.Starts, LogStart{b.Ref, to, b.ColdBytes - w.m.stored(p, to, math.MaxInt64)})
		} else {
			cleaned.Partitions = append(cleaned.Partitions, Cleaned{b.Ref, to, w.m.stored(p, b.LogStart, to), 0})
		}
	}
	if w.rng.IntN(3) == 0 {
		return cleaned
	}
	return moves
}

// commitRun draws a run over loose segments or over all runs, now and then a wrong one.
func (w *world) commitRun() *CommitRun {
	f := w.leader.Manifest()
	c := &CommitRun{Run: format.RunRow{ID: w.m.nextRun, Level: 1, First: 1, Last: w.m.segments - 1}}
	if l0 := f.LevelZero(); len(l0) > 0 && w.rng.IntN(4) > 0 {
		c.Run.First, c.Run.Last = l0[0].ID, l0[w.rng.IntN(len(l0))].ID
	} else if n := len(f.Runs); n > 0 {
		from := w.rng.IntN(n)
		for _, r := range f.Runs[from:] {
			c.Replaces = append(c.Replaces, r.ID)
		}
		c.Run.First, c.Run.Last = f.Runs[from].First, f.Runs[n-1].Last
	}
	if w.rng.IntN(8) == 0 {
		c.Run.First += format.SegmentID(w.rng.IntN(2))
		c.Run.ID += w.rng.Uint32N(2)
	}
	w.names++
	c.Run.Key = format.Name{Kind: format.KindRun, Shard: 7, Number: w.names}.Key()
	for range w.rng.IntN(3) {
		w.names++
		c.Garbage = append(c.Garbage, format.Name{Kind: format.KindSegment, Shard: 7, Term: w.term, Number: w.names})
	}
	return c
}

// coordinatorWrite draws a write of a slot, most times upon the newest in flight.
func (w *world) coordinatorWrite() *CoordinatorWrite {
	c := &CoordinatorWrite{Slot: w.rng.Uint32N(3)}
	c.After = w.runningSlot(c.Slot)
	if w.rng.IntN(6) == 0 {
		c.After = max(1, c.After) - 1 + w.rng.Uint64N(3)
	}
	for range w.rng.IntN(6) {
		r := CoordinatorRecord{Key: fmt.Sprint(w.rng.IntN(100))}
		if w.rng.IntN(3) > 0 {
			r.Value = make([]byte, w.rng.IntN(4), 4)
			for i := range r.Value {
				r.Value[i] = byte(w.rng.IntN(256))
			}
		}
		c.Records = append(c.Records, r)
	}
	return c
}

// runningSlot is a slot's number after everything in flight.
func (w *world) runningSlot(slot uint32) uint64 {
	n := w.m.slot(slot).number
	for _, f := range w.sentSlots {
		if f.slot == slot {
			n++
		}
	}
	return n
}

// sentSlot is one coordinator write in flight.
type sentSlot struct {
	entry uint64
	slot  uint32
}

// checkWrite: Prepare takes exactly the writes that follow what is in flight.
func (w *world) checkWrite(c *CoordinatorWrite, got shard.Prepared) error {
	expected := w.runningSlot(c.Slot)
	if (c.After == expected) != (got.Err == nil) || got.Err != nil && !errors.Is(got.Err, ErrStaleCoordinator) {
		return fmt.Errorf("write of slot %d after %d, expected after %d: %v", c.Slot, c.After, expected, got.Err)
	}
	if got.Err == nil {
		if got.Result != c.After+1 {
			return fmt.Errorf("write of slot %d: expected number %d, found %v", c.Slot, c.After+1, got.Result)
		}
		w.sentSlots = append(w.sentSlots, sentSlot{w.index + 1, c.Slot})
	}
	return nil
}

// running is what a producer has done, with what is in flight.
func (w *world) running(p *modelPart, id int64) []modelEvent {
	all := p.producer(id)
	for _, f := range w.sent {
		if f.ref == p.ref && f.id == id {
			all = append(all, f.modelEvent)
		}
	}
	return all
}

// next is the offset behind everything in flight.
func (w *world) nextOffset(p *modelPart) int64 {
	next := p.end()
	for _, f := range w.sent {
		if f.ref == p.ref {
			next += f.n
		}
	}
	return next
}

// repeats returns the newest item in flight that e repeats; nil if there is none.
func (w *world) repeats(p *modelPart, e *modelEvent) *modelFlight {
	for i := len(w.sent) - 1; i >= 0; i-- {
		f := &w.sent[i]
		if f.ref == p.ref && f.id == e.id && f.kind == e.kind && f.number == e.number &&
			(e.kind != itemProduce || f.epoch == e.epoch && f.fseq == e.fseq && f.lseq == e.lseq) {
			return f
		}
	}
	return nil
}

// expected says what Prepare must answer for a batch, a begin or an end, and what is in
// flight then.
func (w *world) expected(cmd any) (prep shard.Prepared, flight modelFlight) {
	var k Key
	var e modelEvent
	n := int64(0)
	switch c := cmd.(type) {
	case *Produce:
		k, e, n = c.Key, eventOf(c.Batch), int64(c.Batch.LastOffsetDelta())+1
	case *BeginTransaction:
		k, e = c.Key, modelEvent{kind: itemBegin, id: c.ProducerID, epoch: c.Epoch, number: c.Number}
	case *EndTransaction:
		k, e, n = c.Key, modelEvent{kind: itemMarker, id: c.ProducerID, epoch: c.Epoch, lseq: -1, number: c.Number, commit: c.Commit}, 1
	}
	p := w.m.find(k)
	if p == nil {
		return shard.Prepared{Err: ErrUnknownPartition}, flight
	}
	at := stand(w.running(p, e.id))
	switch e.first = w.nextOffset(p); e.kind {
	case itemProduce:
		prep = w.expectedBatch(p, at, &e)
	case itemBegin:
		begun, err := at.begins(&e)
		prep.Err, prep.Final = err, err == nil && !begun
	case itemMarker:
		prep.Result = EndResult{Offset: e.first}
		switch {
		case e.number == 0 && at.open && e.epoch < at.epoch:
			return shard.Prepared{Err: ErrFencedProducer}, flight
		case e.number == 0 && at.open:
			e.number = at.number
		}
		if at.over(e.number) {
			prep = shard.Prepared{Final: true, Result: EndResult{Offset: -1}}
		}
		e.commit, e.epoch = e.commit && (!at.open || e.number == at.number), max(e.epoch, at.epoch)
	}
	if e.kind != itemProduce && prep.Final {
		if f := w.repeats(p, &e); f != nil {
			prep = shard.Prepared{SameAs: f.ticket}
		}
	}
	return prep, modelFlight{w.index + 1, w.ticket, p.ref, n, e}
}

func (w *world) expectedBatch(p *modelPart, at modelStanding, e *modelEvent) shard.Prepared {
	result := ProduceResult{LogStart: p.logStart, Epoch: p.base + int32(w.term), BaseOffset: e.first}
	if e.id < 0 {
		return shard.Prepared{Result: result}
	}
	if d, ok := w.dropped[producerKey{p.ref, e.id}]; ok && at.free && d.epoch == e.epoch && d.first != e.fseq && w.time-d.at < resendMilli {
		return shard.Prepared{Err: ErrOutOfOrderSequence}
	}
	repeatable := func(offset int64) bool { return !e.transactional || slices.Contains(at.inTransaction, offset) }
	if f := w.repeats(p, e); f != nil && repeatable(f.first) {
		return shard.Prepared{SameAs: f.ticket}
	}
	if dup := stand(p.producer(e.id)).repeated(e); dup >= 0 && repeatable(dup) && at.epoch == e.epoch {
		return shard.Prepared{Final: true, Result: ProduceResult{BaseOffset: dup, LogStart: p.logStart, Epoch: w.m.epoch(p)}}
	}
	at.batches = at.batches[max(0, len(at.batches)-1):] // what is in flight counts for order only
	dup, err := at.judge(e)
	if dup >= 0 {
		err = ErrOutOfOrderSequence
	}
	if e.transactional && len(at.inTransaction) == 0 && at.epoch == e.epoch && len(at.batches) > 0 && e.fseq <= at.batches[0].lseq {
		err = ErrNoTransaction
		if at.open {
			err = ErrUnknownProducer
		}
	}
	return shard.Prepared{Result: result, Err: err}
}

// transactional draws what a transactional producer does next, or its coordinator, or
// what neither should do.
func (w *world) transactional(k Key) any {
	id := 10 + w.rng.Int64N(3)
	var at modelStanding
	if p := w.m.find(k); p != nil {
		at = stand(w.running(p, id))
	}
	epoch, odd := at.epoch, w.rng.IntN(12) == 0
	if odd {
		epoch = max(0, epoch+int16(w.rng.IntN(3))-1)
	}
	switch n := w.rng.IntN(10); {
	case n == 0 || !at.open && n < 5:
		c := begin(k, id, epoch, at.number+1)
		if w.rng.IntN(6) == 0 {
			c.Number = max(1, at.number+w.rng.Uint64N(3)) - w.rng.Uint64N(2)
		}
		c.Number = max(1, c.Number)
		return c
	case n < 4 || !at.open && n < 8:
		c := end(k, id, epoch+int16(w.rng.IntN(2)), at.number, w.rng.IntN(2) == 0)
		if w.rng.IntN(6) == 0 {
			c.Number = w.rng.Uint64N(at.number + 2)
		}
		c.Number = max(c.Number, uint64(w.rng.IntN(2)))
		return c
	}
	sequence := int32(0)
	if n := len(at.batches); n > 0 {
		sequence = at.batches[n-1].lseq + 1 - int32(w.rng.IntN(8)/7)
	}
	if odd {
		return &Produce{Key: k, Batch: from(id, epoch, sequence, 1)}
	}
	return &Produce{Key: k, Batch: within(id, epoch, sequence, 1)}
}

// prepare makes one entry and checks every verdict on a batch.
func (w *world) prepare() error {
	if w.rng.IntN(100) == 0 {
		w.pace = []int64{1000, 15 * 60 * 1000}[w.rng.IntN(2)]
	}
	w.time += w.rng.Int64N(max(w.pace, 1))
	e := entry{index: w.index + 1, term: w.term, time: w.time}
	if w.rng.IntN(50) == 0 {
		e.time += (w.rng.Int64N(96) - 48) * 3600 * 1000 // a clock that is wrong for a moment
	}
	for range 1 + w.rng.IntN(3) {
		cmd := w.command()
		w.ticket++
		var expected shard.Prepared
		var flight modelFlight
		judged := false
		switch cmd.(type) {
		case *Produce, *BeginTransaction, *EndTransaction:
			expected, flight = w.expected(cmd)
			judged = true
		}
		before := len(e.payload)
		var got shard.Prepared
		e.payload, got = w.leader.Prepare(cmd, w.term, w.ticket, w.time, e.payload)
		if len(e.payload) > before {
			e.tickets = append(e.tickets, w.ticket)
		}
		if !judged {
			if err := w.checkBounds(cmd, got); err != nil {
				return err
			}
			continue
		}
		if !errors.Is(got.Err, expected.Err) || (got.Err != nil) != (expected.Err != nil) || got.Final != expected.Final || got.SameAs != expected.SameAs {
			return fmt.Errorf("prepare %+v: expected %+v, found %+v", cmd, expected, got)
		}
		if got.Err == nil && got.SameAs == 0 && got.Result != expected.Result {
			return fmt.Errorf("prepare %+v: expected %+v, found %+v", cmd, expected.Result, got.Result)
		}
		if got.Err == nil && got.SameAs == 0 && !got.Final {
			w.sent = append(w.sent, flight)
			if flight.id >= 0 && flight.kind == itemProduce {
				delete(w.dropped, producerKey{flight.ref, flight.id})
			}
		}
	}
	if len(e.payload) == 0 {
		return nil
	}
	w.index++
	if err := CheckPayload(e.payload); err != nil {
		return err
	}
	w.flight = append(w.flight, e)
	return nil
}

// checkBounds: nothing may be deleted or sealed that is not acknowledged.
func (w *world) checkBounds(cmd any, got shard.Prepared) error {
	if c, ok := cmd.(*CoordinatorWrite); ok {
		return w.checkWrite(c, got)
	}
	if c, ok := cmd.(*MoveLogStarts); ok && got.Err == nil {
		for _, l := range c.Starts {
			if p := w.m.byRef(l.Ref); p != nil && l.Offset > w.m.hwOf(p) {
				return fmt.Errorf("moving a log start to %d, above the high watermark %d", l.Offset, w.m.hwOf(p))
			}
		}
	}
	if c, ok := cmd.(*DeleteRecords); ok && got.Err == nil {
		if p := w.m.find(c.Key); c.Offset > w.m.hwOf(p) {
			return fmt.Errorf("deleting up to %d, above the high watermark %d", c.Offset, w.m.hwOf(p))
		}
	}
	return w.fault
}

// applyOne applies the oldest entry in flight on leader and model.
func (w *world) applyOne() error {
	e := w.flight[0]
	w.flight = w.flight[1:]
	for len(w.sent) > 0 && w.sent[0].entry == e.index {
		w.sent = w.sent[1:]
	}
	for len(w.sentSlots) > 0 && w.sentSlots[0].entry == e.index {
		w.sentSlots = w.sentSlots[1:]
	}
	expected := w.m.apply(e)
	got, err := applyTo(w.leader, e)
	if err != nil {
		return err
	}
	if len(got) != len(expected) {
		return fmt.Errorf("entry %d: expected %d outcomes, found %d", e.index, len(expected), len(got))
	}
	for i := range got {
		if !errors.Is(got[i].err, expected[i].err) || (got[i].err != nil) != (expected[i].err != nil) || got[i].result != expected[i].result {
			return fmt.Errorf("entry %d item %d: expected %+v, found %+v", e.index, i, expected[i], got[i])
		}
	}
	w.behind = append(w.behind, e)
	return nil
}

// lose drops what is in flight from the i-th entry on, as the shard does:
// what is before it is applied, then the running state is reset.
func (w *world) lose(from int) error {
	lost := w.flight[from:]
	w.flight = w.flight[:from]
	w.index -= uint64(len(lost))
	for len(w.flight) > 0 {
		if err := w.applyOne(); err != nil {
			return err
		}
	}
	seen := map[producerKey]bool{}
	for _, f := range w.sent {
		full := producerKey{f.ref, f.id}
		if f.id >= 0 && f.kind == itemProduce && !seen[full] {
			seen[full] = true
			w.dropped[full] = droppedBatch{f.epoch, f.fseq, w.time}
			w.next[full] = f.fseq // the client sends it again
		}
	}
	w.sent, w.sentSlots, w.measured = nil, nil, 0
	w.leader.ResetProposed()
	return nil
}

// step does one random thing.
func (w *world) step() error {
	switch n := w.rng.IntN(20); {
	case n < 8:
		if len(w.flight) < 6 {
			return w.prepare()
		}
	case n < 13:
		if len(w.flight) > 0 {
			return w.applyOne()
		}
	case n < 14:
		if len(w.flight) > 0 {
			return w.lose(w.rng.IntN(len(w.flight)))
		}
	case n < 15: // another term, which begins with an empty entry
		if err := w.lose(w.rng.IntN(len(w.flight) + 1)); err != nil {
			return err
		}
		w.term += 1 + w.rng.Uint64N(3)
		w.index++
		e := entry{index: w.index, term: w.term}
		w.m.index, w.m.term = e.index, e.term
		w.leader.SkipEntry(e.index, e.term)
		w.behind = append(w.behind, e)
	case n < 18:
		w.m.hw = max(w.m.hw, w.m.hw+w.rng.Uint64N(w.m.index-min(w.m.hw, w.m.index)+1))
		w.leader.SetHW(w.m.hw, w.rng.IntN(4) > 0)
		if w.rng.IntN(2) == 0 {
			w.follower.SetHW(w.m.hw, false) // may be ahead of what it has applied
		}
	default:
		return w.follow()
	}
	return nil
}

// follow lets the follower catch up, by entries or by an image, and compares.
func (w *world) follow() error {
	var image bytes.Buffer
	im := w.leader.Image()
	if w.rng.IntN(3) == 0 {
		if err := im.Encode(&image); err != nil {
			return err
		}
		if err := w.follower.Restore(bytes.NewReader(image.Bytes())); err != nil {
			return err
		}
	} else {
		for _, e := range w.behind {
			if _, err := applyTo(w.follower, e); err != nil {
				return err
			}
		}
		if err := im.Encode(&image); err != nil {
			return err
		}
	}
	w.behind = nil
	var other bytes.Buffer
	if err := w.follower.Image().Encode(&other); err != nil {
		return err
	}
	if !bytes.Equal(image.Bytes(), other.Bytes()) {
		return fmt.Errorf("images of index %d differ", w.m.index)
	}
	w.follower.SetHW(w.m.hw, false)
	if err := w.m.verify(w.follower.Set); err != nil {
		return fmt.Errorf("follower: %w", err)
	}
	return nil
}

// night lets a day pass, in which nobody writes.
func (w *world) night() error {
	for len(w.flight) > 0 {
		if err := w.applyOne(); err != nil {
			return err
		}
	}
	for range 150 {
		w.time += clockStep
		w.ticket++
		w.index++
		e := entry{index: w.index, term: w.term, time: w.time, tickets: []uint64{w.ticket}}
		e.payload, _ = w.leader.Prepare(&AllocateProducerIDs{Count: 1}, w.term, w.ticket, w.time, nil)
		w.flight = append(w.flight, e)
		if err := w.applyOne(); err != nil {
			return err
		}
	}
	return nil
}

func (w *world) run(steps int) error {
	for i := 0; i < steps; i++ {
		if w.rng.IntN(200) == 0 {
			if err := w.night(); err != nil {
				return fmt.Errorf("step %d: night: %w", i, err)
			}
		}
		if err := w.step(); err != nil {
			return fmt.Errorf("step %d: %w", i, err)
		}
		if err := w.m.verify(w.leader.Set); err != nil {
			return fmt.Errorf("step %d: leader: %w", i, err)
		}
	}
	return w.follow()
}

// TestRandomOperations compares Set with the model.
func TestRandomOperations(t *testing.T) {
	first, n := *seedFlag, 1
	if first == 0 {
		first, n = 1, *seedsFlag
	}
	for seed := first; seed < first+uint64(n); seed++ {
		if err := newWorld(seed, Bugs{}).run(300); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// TestPlantedBugs: the model finds each of them.
func TestPlantedBugs(t *testing.T) {
	for name, bugs := range map[string]Bugs{
		"SkipSequenceCheck":    {SkipSequenceCheck: true},
		"SkipWriteNumberCheck": {SkipWriteNumberCheck: true},
		"TierAnywhere":         {TierAnywhere: true},
		"KeepTieredEnd":        {KeepTieredEnd: true},
		"HWFromApplied":        {HWFromApplied: true},
		"AckInFlightDuplicate": {AckInFlightDuplicate: true},
		"KeepProposed":         {KeepProposed: true},
		"MapOrder":             {MapOrder: true},
		"DeleteAboveHW":        {DeleteAboveHW: true},
		"SealAboveHW":          {SealAboveHW: true},
		"LogStartGoesBack":     {LogStartGoesBack: true},
		"ImageWithoutGarbage":  {ImageWithoutGarbage: true},
		"DropGarbage":          {DropGarbage: true},
		"AcceptStaleRows":      {AcceptStaleRows: true},
		"StableIsHW":           {StableIsHW: true},
		"AbortedWithRecords":   {AbortedWithRecords: true},
		"BeginAfterEnd":        {BeginAfterEnd: true},
		"MarkerTwice":          {MarkerTwice: true},
		"ForgetOpenProducers":  {ForgetOpenProducers: true},
	} {
		var found error
		for seed := uint64(1); seed <= 200 && found == nil; seed++ {
			found = newWorld(seed, bugs).run(400)
		}
		if found == nil {
			t.Errorf("%s: not found", name)
		}
		t.Logf("%s: %v", name, found)
	}
}
