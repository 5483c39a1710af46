package partition

import (
	"errors"
	"fmt"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// SetProducerExpiry brings producer.id.expiration.ms into the state: a producer that has
// been silent for longer is forgotten with the shard's next entry. Replicas that each went
// by their broker's setting would diverge. Result: nil.
type SetProducerExpiry struct{ Milli int32 }

// ProducerExpiryMilli holds until a SetProducerExpiry. Images leave it out, so it never changes.
const ProducerExpiryMilli = 24 * 60 * 60 * 1000

// transactionalMilli is how long a producer of transactions is kept however short the expiry:
// its number is what refuses a late BeginTransaction, which nobody would ever end.
const transactionalMilli = 15 * 60 * 1000

// ErrTooManyProducers refuses a producer that is new to a partition with producersCrowd
// others, while the shard could only make room by forgetting one that may still send again.
var ErrTooManyProducers = errors.New("partition: too many producers")

// producersCrowd tells the partitions that fill a shard with producers from their neighbours.
const producersCrowd = 1000

// producerExpiryBatch bounds how many producers one entry may forget, so that
// a day's worth of them does not stop the shard at once.
const producerExpiryBatch = 1024

// ProducersMax is how many producers a shard remembers, one that writes to several
// partitions counted for each: about 100 MB in each replica. Beyond it the longest
// silent are forgotten before their time, which costs them nothing unless they
// send a batch again whose answer was lost. Every client that starts has a new id,
// and ids need not be given out to be used. It is no setting: replicas must agree.
const ProducersMax = 500_000

// producerDropBatch bounds how many one entry may forget because they are too
// many: more than its payload can add.
const producerDropBatch = 32 << 10

// expiry forgets producers that have been silent for too long by the shard's clock,
// or are too many, the longest silent first, a bounded number per entry; never one with
// an open transaction. Which ones depends on the producers alone, not on the heap's marks, which are a lower bound of
// their times, one for each: so replicas agree, whenever they were restored.
type expiry struct {
	marks expiryHeap
	count int64 // producers of all partitions
	open  int   // transactions of all partitions
	// held are producers without a mark: they had a transaction open when it came up.
	held  map[producerKey]struct{}
	most  int64 // ProducersMax but in tests
	after int64 // ms of silence
	// gone marks are of partitions that were deleted. They are looked for a few at a
	// time, from at on, so that they do not all come up in one entry a day later.
	gone int64
	at   int
}

// sweepStep is how many marks each entry looks at while some are gone: some 10 µs.
const sweepStep = 256

// set changes after how many ms of silence producers are forgotten.
func (x *expiry) set(after int64) {
	for i := range x.marks {
		x.marks[i].time -= x.grace() // they stay lower bounds, and in order
	}
	x.after = after
}

// grace is by how many ms producers of transactions outlast the others.
func (x *expiry) grace() int64 { return max(transactionalMilli-x.after, 0) }

// silentSince is from when a producer's silence counts.
func (x *expiry) silentSince(pr *producer) int64 {
	if pr.number != 0 {
		return pr.lastTime + x.grace()
	}
	return pr.lastTime
}

// admit says why p takes no batch of a producer that it does not know. Only Prepare asks,
// and it does not count what is in flight: expire keeps the bound.
func (a *applied) admit(p *part, at *progress, nowUnixMilli int64) error {
	x, then := &a.expiry, a.clock
	if at.epoch >= 0 || x.count < x.most || p.state.producers.count < producersCrowd {
		return nil
	}
	then.pass(nowUnixMilli)
	for len(x.marks) > 0 && then.now-x.marks[0].time > min(resendMilli, x.after) {
		if _, _, ok := x.longestSilent(&a.parts); ok {
			return nil
		}
	}
	return fmt.Errorf("%w: %d have written to this one in the last minutes, and its shard remembers %d in all: "+
		"keep producers open instead of making new ones", ErrTooManyProducers, p.state.producers.count, x.most)
}

// remember updates the state of a batch's producer, of which now has been heard.
func (x *expiry) remember(gen uint64, p *part, b batch.Batch, base, now int64) {
	pr, added := p.ownProducer(gen, b.ProducerID())
	// Never back, so that the heap's marks stay lower bounds.
	pr.lastTime = max(pr.lastTime, now)
	if added {
		pr.epoch = b.ProducerEpoch()
		x.add(p, pr)
	}
	pr.add(b.ProducerEpoch(), producerBatch{b.BaseSequence(), b.LastSequence(), base})
	if b.IsTransactional() {
		p.ownTransactions(gen).wrote(pr.id, base)
	}
}

// knows returns what p has of a producer for changing, of which now has been heard.
func (x *expiry) knows(gen uint64, p *part, id, now int64) *producer {
	pr, added := p.ownProducer(gen, id)
	pr.lastTime = max(pr.lastTime, now)
	if added {
		pr.epoch, pr.free = -1, true
		x.add(p, pr)
	}
	return pr
}

// add counts a new producer of p.
func (x *expiry) add(p *part, pr *producer) {
	x.count++
	x.marks.push(expiryMark{pr.lastTime, p.state.ref, pr.id})
}

// drop counts out all producers of a partition that goes, and their transactions.
func (x *expiry) drop(p *part) {
	x.count -= int64(p.state.producers.count)
	x.gone += int64(p.state.producers.count)
	if t := p.state.transactions; t != nil {
		x.open -= len(t.open)
		for _, o := range t.open {
			if x.release(producerKey{p.state.ref, o.producer}) {
				x.gone--
			}
		}
	}
}

// hold takes the first mark off the heap: its producer may not be forgotten.
func (x *expiry) hold(k producerKey) {
	if x.held == nil {
		x.held = make(map[producerKey]struct{})
	}
	x.held[k] = struct{}{}
	x.marks.remove(0)
}

// release tells whether a producer has no mark, and is to get one if it stays.
func (x *expiry) release(k producerKey) bool {
	_, held := x.held[k]
	delete(x.held, k)
	return held
}

// sweep removes marks that are gone.
func (x *expiry) sweep(parts *table) {
	for n := 0; n < sweepStep && x.gone > 0 && len(x.marks) > 0; n++ {
		if x.at >= len(x.marks) {
			x.at = 0
		}
		if p := parts.byRef[x.marks[x.at].ref]; p != nil && p.state.standing != departed {
			x.at++
			continue
		}
		x.marks.remove(x.at)
		x.gone--
	}
}

// expire forgets what is due at now.
func (x *expiry) expire(parts *table, now int64) {
	x.sweep(parts)
	for n := 0; len(x.marks) > 0; {
		m := x.marks[0]
		if over := x.count > x.most; n >= producerDropBatch || !over && (n >= producerExpiryBatch || now-m.time <= x.after) {
			return
		}
		if p, i, ok := x.longestSilent(parts); ok {
			p.forgetProducer(parts.gen, i)
			x.count--
			x.marks.remove(0)
			n++
		}
	}
}

// longestSilent finds the producer of the first mark, who is the next to be forgotten. A mark that
// is out of date it corrects instead, and returns false: another one may be the first then.
func (x *expiry) longestSilent(parts *table) (p *part, i int, ok bool) {
	m := x.marks[0]
	if p, i = parts.byRef[m.ref], -1; p != nil {
		i = p.findProducer(m.id)
	}
	if i < 0 {
		x.marks.remove(0) // its partition is gone
		x.gone--
		return nil, 0, false
	}
	if p.state.transactions.has(m.id) {
		x.hold(producerKey{m.ref, m.id})
		return nil, 0, false
	}
	if t := x.silentSince(p.state.producers.at(i)); t != m.time {
		x.marks[0].time = t
		x.marks.down(0)
		return nil, 0, false
	}
	return p, i, true
}

// expiryMark says that a producer is silent since time, or a later one.
type expiryMark struct {
	time int64
	ref  format.PartitionRef
	id   int64
}

func (a expiryMark) less(b expiryMark) bool {
	switch {
	case a.time != b.time:
		return a.time < b.time
	case a.ref != b.ref:
		return a.ref < b.ref
	}
	return a.id < b.id
}

// expiryHeap is a binary heap, the oldest mark first; one mark per producer.
type expiryHeap []expiryMark

func (h *expiryHeap) push(m expiryMark) {
	*h = append(*h, m)
	h.up(len(*h) - 1)
}

// remove removes the mark at position i: the last one takes its place, and finds its own.
func (h *expiryHeap) remove(i int) {
	l := *h
	last := len(l) - 1
	l[i] = l[last]
	*h = l[:last]
	if i < last {
		h.down(i)
		h.up(i)
	}
}

func (h expiryHeap) up(i int) {
	for i > 0 {
		up := (i - 1) / 2
		if !h[i].less(h[up]) {
			return
		}
		h[i], h[up] = h[up], h[i]
		i = up
	}
}

func (h expiryHeap) down(i int) {
	for {
		least := i
		for c := 2*i + 1; c <= 2*i+2 && c < len(h); c++ {
			if h[c].less(h[least]) {
				least = c
			}
		}
		if least == i {
			return
		}
		h[i], h[least] = h[least], h[i]
		i = least
	}
}
