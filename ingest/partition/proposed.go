package partition

import (
	"fmt"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// proposed is what has been prepared and not yet applied or reset, in the
// order of the log. Together with the applied state it is the running state
// that Prepare checks against: of a partition its next offset (in part), of a
// producer its newest sequence, of a coordinator slot its newest number. Entries of
// one term come from one leader, in order, so that what is applied is the first in the
// queue, or the queue was lost. It belongs to the shard's goroutine.
type proposed struct {
	term      uint64
	now       int64 // of the last Prepare, unix ms
	queue     deque[proposal]
	opening   int // how many of them begin a transaction
	closing   int // how many of them are a Close
	producers map[producerKey]runningProducer
	// dropped holds, for each producer that lost batches in a reset or found no room, the first
	// sequence that was lost. Where the applied state knows the producer, its
	// sequences say as much; for a new producer nothing else would keep its
	// second batch from being taken before its first comes back.
	dropped map[producerKey]droppedBatch
	// refusedGaps holds the sequence that a producer was told to send again in this term (overtaking.go).
	refusedGaps map[producerKey]gap
	// reused holds the transactions whose first batch had a sequence of an earlier one.
	reused reuses
	// slots holds the coordinator slots that have writes in flight.
	slots map[uint32]runningSlot
	// freezing are the partitions of a Freeze in flight.
	freezing []*part
}

// maxDropped bounds proposed.dropped, which then begins anew: most of those producers have
// gone, and the connections of the others know what was refused.
const maxDropped = 1 << 16

// resendMilli is how long a producer is expected to send a batch again that was dropped, or
// whose answer was lost. Clients that will do so within seconds.
const resendMilli = 5 * 60 * 1000

type producerKey struct {
	ref format.PartitionRef
	id  int64
}

// proposal is one prepared item.
type proposal struct {
	ticket uint64
	kind   itemKind
	part   *part  // nil for items that concern no partition
	base   int64  // of coordinator writes: After
	number uint64 // of the transaction that it begins or ends
	// Of idempotent batches, and what begins and ends transactions: who, and what.
	producer    producerKey
	epoch       int16
	first, last int32
	appendTime  int64  // of a batch with LogAppendTime
	slot        uint32 // of coordinator writes
	// previous is 1 + the position of the same producer's proposal before; it
	// may have left the queue.
	previous uint64
	result   any // a ProduceResult, boxed once
}

func (p *proposal) idempotent() bool { return p.producer.id >= 0 }

// written tells whether its item is a batch, which takes offsets.
func (p *proposal) written() bool { return p.kind.written() }

// runningProducer is a producer's state after everything that is in flight.
type runningProducer struct {
	progress
	pending int
	newest  uint64 // 1 + position of its newest proposal
}

type droppedBatch struct {
	epoch int16
	first int32
	at    int64 // unix ms
}

// runningSlot is a slot's number after everything that is in flight.
type runningSlot struct {
	number  uint64
	pending int
}

// begin readies the running state for a proposal of term. A leader of a new term has
// applied all that earlier terms left in the log: what is still proposed is lost, if
// nobody has said so before.
func (r *proposed) begin(term uint64, now int64) {
	if term != r.term {
		r.reset()
		r.term = term
		r.refusedGaps = nil
	}
	r.now = now
}

// running is what the next item of a producer is checked against: what is in flight,
// else what is applied (nil if nothing is).
func (r *proposed) running(p *part, k producerKey, applied *producer) runningProducer {
	if run, ok := r.producers[k]; ok {
		return run
	}
	return runningProducer{progress: p.progress(applied)}
}

// checkBatch checks an idempotent batch against applied and proposed state.
// done means that nothing is to be appended: for a duplicate of an applied batch,
// base is where that lies, and prep is empty.
func (r *proposed) checkBatch(p *part, pr *proposal, run *runningProducer, c *Produce) (prep shard.Prepared, base int64, done bool) {
	applied := p.producer(pr.producer.id)
	*run = r.running(p, pr.producer, applied)
	if err := r.checkAccepted(pr, run, c); err != nil {
		return shard.Prepared{Err: err}, 0, true
	}

	run.free = run.free && !c.NewEpoch && !run.goesBack(pr.first)
	if r.overtakes(p, pr, run, c) {
		return shard.Prepared{Err: fmt.Errorf("sequence %d: %w", pr.first, ErrOvertakes)}, 0, true
	}
	if run.free {
		if d, ok := r.dropped[pr.producer]; ok && d.epoch == pr.epoch && d.first != pr.first && r.now-d.at < resendMilli {
			return shard.Prepared{Err: fmt.Errorf("sequence after a dropped batch: expected %d, found %d: %w", d.first, pr.first, ErrOutOfOrderSequence)}, 0, true
		}
	}
	err := run.checkSequence(pr.epoch, pr.first)
	if err == nil {
		err = run.checkTransaction(pr.epoch, c.Batch.IsTransactional())
		return shard.Prepared{Err: err}, 0, err != nil
	}

	// Out of order, unless it repeats a batch: one in flight, then one applied.
	since := r.repeatableSince(p, pr, run, c)
	if q := r.find(run, func(q *proposal) bool {
		return q.kind == itemProduce && q.epoch == pr.epoch && q.first == pr.first && q.last == pr.last
	}); q != nil && q.base >= since {
		c.repeatsAt(q.appendTime)
		return shard.Prepared{SameAs: q.ticket, Result: q.result}, 0, true
	}
	// A newer epoch in flight fences the older one's duplicates too, as it will
	// once it is applied.
	if applied != nil && run.epoch == pr.epoch {
		if base, ok := applied.find(pr.epoch, pr.first, pr.last); ok && base >= since {
			return shard.Prepared{Final: true}, base, true
		}
	}

	if since == none && run.epoch == pr.epoch && run.goesBack(pr.first) {
		err = r.refuseReuse(pr, run, c)
	}
	return shard.Prepared{Err: err}, 0, true
}

// find returns the newest item in flight of a producer of which is is true; nil if
// there is none.
func (r *proposed) find(run *runningProducer, is func(*proposal) bool) *proposal {
	for at := run.newest; at > r.queue.first; {
		q := r.queue.pos(at - 1)
		if is(q) {
			return q
		}
		at = q.previous
	}
	return nil
}

// pushBatch adds a prepared batch, behind which its partition ends at end. run is its
// producer's state before it, if it has one.
func (r *proposed) pushBatch(pr *proposal, run *runningProducer, end int64) {
	pr.part.runEnd = end
	pr.part.runPending++
	if !pr.idempotent() {
		r.queue.push(*pr)
		return
	}
	if pr.kind == itemProduce {
		delete(r.dropped, pr.producer)
		delete(r.refusedGaps, pr.producer)
		run.epoch, run.last, run.free = pr.epoch, pr.last, false
	}
	r.pushOf(pr, run)
}

// pushOf adds an item of a producer, which has come to run with it.
func (r *proposed) pushOf(pr *proposal, run *runningProducer) {
	pr.previous = run.newest
	run.newest = r.queue.push(*pr) + 1
	run.pending++
	if pr.kind == itemBegin {
		r.opening++
	}
	if r.producers == nil {
		r.producers = make(map[producerKey]runningProducer)
	}
	r.producers[pr.producer] = *run
}

// pushCommand adds any other item.
func (r *proposed) pushCommand(pr *proposal) {
	if pr.kind == itemCoordinator {
		run := r.slots[pr.slot]
		run.number = uint64(pr.base) + 1
		run.pending++
		if r.slots == nil {
			r.slots = make(map[uint32]runningSlot)
		}
		r.slots[pr.slot] = run
	}
	if pr.kind == itemClose {
		r.closing++
	}
	r.queue.push(*pr)
}

// number is a slot's number after everything that is in flight.
func (r *proposed) number(slot uint32, applied uint64) uint64 {
	if run, ok := r.slots[slot]; ok {
		return run.number
	}
	return applied
}

// pop takes the proposal of the item that is being applied, if this replica
// prepared it.
func (r *proposed) pop(term uint64, it item) (pr proposal, mine bool) {
	if r.queue.len() == 0 || term != r.term {
		return pr, false
	}
	pr = *r.queue.at(0)
	if !pr.is(it) {
		// Proposals were lost without a reset. Apply's own checks keep the log
		// right; what is prepared from here on starts at the applied state.
		r.reset()
		return proposal{}, false
	}
	r.queue.pop()
	switch pr.kind {
	case itemCoordinator:
		r.popSlot(pr.slot)
	case itemBegin:
		r.opening--
	case itemClose:
		r.closing--
	case itemFreeze:
		r.endFreeze()
	}
	if pr.written() {
		if pr.part.runPending--; pr.part.runPending == 0 {
			pr.part.runBad = false
		}
	}
	if pr.idempotent() {
		r.popProducer(pr.producer)
	}
	return pr, true
}

// is tells whether an item is the one that a proposal stands for.
func (p *proposal) is(it item) bool {
	if p.kind != it.kind || p.part != nil && p.part.state.ref != it.ref {
		return false
	}
	switch p.kind {
	case itemProduce, itemMarker, itemCopy:
		return len(it.body) >= batch.HeaderLen && batch.Batch(it.body).BaseOffset() == p.base
	case itemBegin:
		d := &decoder{buf: it.body}
		return d.varint() == p.producer.id && d.varint() == int64(p.epoch) && d.uvarint() == p.number && d.err == nil
	case itemCoordinator:
		d := &decoder{buf: it.body}
		return d.uvarint() == uint64(p.slot) && d.uvarint() == uint64(p.base) && d.err == nil
	}
	return true
}

func (r *proposed) popProducer(k producerKey) {
	run := r.producers[k]
	if run.pending--; run.pending <= 0 {
		delete(r.producers, k)
		return
	}
	r.producers[k] = run
}

// popSlot takes a write out of the running state. If apply has refused it, all
// behind it will be refused too; the running number is the applied one again
// once they have been.
func (r *proposed) popSlot(slot uint32) {
	run := r.slots[slot]
	if run.pending--; run.pending <= 0 {
		delete(r.slots, slot)
		return
	}
	r.slots[slot] = run
}

// reset drops everything, and notes which producers have lost their first batches.
func (r *proposed) reset() {
	seen := r.producers // each is removed when its first proposal comes by
	for i := 0; i < r.queue.len(); i++ {
		pr := r.queue.at(i)
		if pr.written() {
			pr.part.runPending, pr.part.runBad = 0, false
		}
		if pr.kind != itemProduce || !pr.idempotent() {
			continue
		}
		if _, first := seen[pr.producer]; first {
			r.drop(pr)
			delete(seen, pr.producer)
		}
	}
	r.queue.clear()
	r.opening, r.closing = 0, 0
	r.endFreeze()
	clear(r.producers)
	clear(r.slots)
}

// drop holds a producer to a batch that is not written.
func (r *proposed) drop(pr *proposal) {
	if r.dropped == nil || len(r.dropped) >= maxDropped {
		r.dropped = make(map[producerKey]droppedBatch)
	}
	r.dropped[pr.producer] = droppedBatch{pr.epoch, pr.first, r.now}
}

// freeze has partitions take nothing more while a Freeze is in flight.
func (r *proposed) freeze(t *table, keys []Key) error {
	if len(r.freezing) > 0 {
		return fmt.Errorf("freeze: another one is in flight: %w", ErrMoving)
	}
	for _, k := range keys {
		if p := t.byKey[k]; p != nil {
			p.runFrozen, r.freezing = true, append(r.freezing, p)
		}
	}
	return nil
}

func (r *proposed) endFreeze() {
	for _, p := range r.freezing {
		p.runFrozen = false
	}
	r.freezing = nil
}
