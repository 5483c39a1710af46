package partition

import (
	"fmt"
	"math"

	"thermocline/wal/batch"
)

// producerBatches is how many batches of a producer are remembered for
// duplicates: Kafka's number, and the most that its clients have in flight.
const producerBatches = 5

// producersPerPage is how many producers a page shared with images holds; a
// change after an image copies one page (4 KiB, of which 64 bytes are left).
const producersPerPage = 36

// producersIndexed is the number of producers from which a map finds them; a
// partition that few write to does without.
const producersIndexed = 8

// producer is what a partition remembers of one producer id.
type producer struct {
	id       int64
	lastTime int64 // of its newest entry, by the shard's clock
	epoch    int16
	// batches holds the newest count batches, oldest first. It is empty after a
	// marker with a new epoch: the next sequence is then 0, unless any is free to come,
	// since nothing was known of the producer before, or records were lost.
	count uint8
	free  bool
	// coordinatorEpoch is that of its newest marker, if number is not 0.
	coordinatorEpoch int32
	number           uint64 // of its newest transaction
	batches          [producerBatches]producerBatch
}

type producerBatch struct {
	first, last int32 // sequence numbers
	base        int64 // offset
}

// noSequence is the last sequence of an epoch in which nothing was written.
const noSequence = int32(-1)

func (p *producer) lastSequence() int32 {
	if p.count == 0 {
		return noSequence
	}
	return p.batches[p.count-1].last
}

// find returns the offset of a remembered batch with exactly these sequences.
func (p *producer) find(epoch int16, first, last int32) (base int64, ok bool) {
	if p.epoch != epoch {
		return 0, false
	}
	for i := 0; i < int(p.count); i++ {
		if b := p.batches[i]; b.first == first && b.last == last {
			return b.base, true
		}
	}
	return 0, false
}

// add remembers an appended batch.
func (p *producer) add(epoch int16, b producerBatch) {
	if epoch != p.epoch {
		p.epoch, p.count = epoch, 0
	}
	if p.count == producerBatches {
		copy(p.batches[:], p.batches[1:])
		p.count--
	}
	p.batches[p.count] = b
	p.count++
	p.free = false
}

// follow takes over how far the producer has come by beginning or ending a transaction.
func (p *producer) follow(g *progress) {
	if p.number == 0 {
		p.coordinatorEpoch = -1
	}
	if g.epoch > p.epoch {
		p.epoch, p.count = g.epoch, 0
	}
	p.free, p.number = g.free, g.number
}

// progress is how far a producer has come in a partition: what its next item is checked
// against.
type progress struct {
	epoch  int16 // -1: nothing is known of it
	free   bool  // any sequence may come next in its epoch
	open   bool  // its newest transaction is
	last   int32
	number uint64 // of its newest transaction
}

// progress returns how far a producer has come; pr is nil if nothing is known of it.
func (p *part) progress(pr *producer) progress {
	if pr == nil {
		return progress{epoch: -1, free: true, last: noSequence}
	}
	return progress{pr.epoch, pr.free, pr.number != 0 && p.state.transactions.has(pr.id), pr.lastSequence(), pr.number}
}

// raise fences the epochs before one, which begins at sequence 0.
func (g *progress) raise(epoch int16) {
	if epoch > g.epoch {
		g.epoch, g.last, g.free = epoch, noSequence, g.epoch < 0
	}
}

// checkSequence decides about a batch as Kafka 4 does (ProducerAppendInfo.checkProducerEpoch
// and checkSequence): an older epoch is fenced, a new one begins at sequence 0,
// within an epoch sequences follow each other and wrap from the largest int32
// to 0. A producer of whom nothing is known may begin anywhere: it may have
// been idle for longer than its state is kept, and must be able to go on.
func (g *progress) checkSequence(epoch int16, first int32) error {
	if epoch < 0 || first < 0 {
		return fmt.Errorf("producer epoch %d, sequence %d: %w", epoch, first, ErrOutOfOrderSequence)
	}
	if g.free && (epoch == g.epoch || g.epoch < 0) {
		return nil
	}
	if epoch < g.epoch {
		return fmt.Errorf("producer epoch: expected %d or more, found %d: %w", g.epoch, epoch, ErrFencedProducer)
	}
	expected := int32(0)
	if epoch == g.epoch {
		expected = nextSequence(g.last)
	}
	if first != expected {
		return fmt.Errorf("sequence of producer epoch %d: expected %d, found %d: %w", epoch, expected, first, ErrOutOfOrderSequence)
	}
	return nil
}

// goesBack tells a sequence that the producer has passed. After a loss it may jump ahead, but what it sends again is still a duplicate.
func (g *progress) goesBack(first int32) bool {
	ahead := (first - nextSequence(g.last)) & math.MaxInt32
	return g.last != noSequence && ahead > math.MaxInt32/2
}

func nextSequence(last int32) int32 {
	if last == math.MaxInt32 {
		return 0
	}
	return last + 1
}

// producers is a partition's producers, in pages that images share. All pages
// but the last are full.
type producers struct {
	pages []*producerPage
	count int
}

type producerPage struct {
	gen  uint64
	list []producer
}

func (t *producers) at(i int) *producer {
	return &t.pages[i/producersPerPage].list[i%producersPerPage]
}

// findProducer returns the position of a producer id in p's state; -1 if unknown.
func (p *part) findProducer(id int64) int {
	if p.producerAt != nil {
		if i, ok := p.producerAt[id]; ok {
			return i
		}
		return -1
	}
	t := &p.state.producers
	for i := 0; i < t.count; i++ {
		if t.at(i).id == id {
			return i
		}
	}
	return -1
}

// producer returns what is known of a producer id; nil if nothing is.
func (p *part) producer(id int64) *producer {
	if i := p.findProducer(id); i >= 0 {
		return p.state.producers.at(i)
	}
	return nil
}

// ownPage returns the i-th page for changing.
func (t *producers) ownPage(gen uint64, i int) *producerPage {
	pg := t.pages[i]
	if pg.gen != gen {
		pg = &producerPage{gen: gen, list: append([]producer(nil), pg.list...)}
		t.pages[i] = pg
	}
	return pg
}

// ownProducer returns a producer for changing, which it adds if it is unknown.
func (p *part) ownProducer(gen uint64, id int64) (pr *producer, added bool) {
	t := &p.own(gen).producers
	i := p.findProducer(id)
	if i < 0 {
		i, added = t.count, true
		if i%producersPerPage == 0 {
			t.pages = append(t.pages, &producerPage{gen: gen})
		}
		pg := t.ownPage(gen, i/producersPerPage)
		pg.list = append(pg.list, producer{id: id})
		t.count++
		p.indexProducer(id, i)
	}
	return &t.ownPage(gen, i/producersPerPage).list[i%producersPerPage], added
}

// indexProducer tells the map, once there is one, where a producer is.
func (p *part) indexProducer(id int64, i int) {
	if p.producerAt != nil {
		p.producerAt[id] = i
		return
	}
	if p.state.producers.count < producersIndexed {
		return
	}
	p.producerAt = make(map[int64]int, 2*producersIndexed)
	for i := 0; i < p.state.producers.count; i++ {
		p.producerAt[p.state.producers.at(i).id] = i
	}
}

// forgetProducer removes the producer at position i: the last one takes its place.
func (p *part) forgetProducer(gen uint64, i int) {
	t := &p.own(gen).producers
	last := t.count - 1
	if p.producerAt != nil {
		delete(p.producerAt, t.at(i).id)
	}
	if i != last {
		moved := *t.at(last)
		t.ownPage(gen, i/producersPerPage).list[i%producersPerPage] = moved
		if p.producerAt != nil {
			p.producerAt[moved.id] = i
		}
	}
	pg := t.ownPage(gen, last/producersPerPage)
	pg.list = pg.list[:last%producersPerPage]
	if len(pg.list) == 0 {
		t.pages = t.pages[:last/producersPerPage]
	}
	t.count--
	if t.count == 0 {
		p.producerAt = nil
	}
}

// checkProducer repeats the check of Prepare on a batch that is to be applied. base is
// where it lies already, if it is a duplicate, else -1.
func (p *part) checkProducer(b batch.Batch) (base int64, err error) {
	pr := p.producer(b.ProducerID())
	at := p.progress(pr)
	if err = at.checkSequence(b.ProducerEpoch(), b.BaseSequence()); err == nil {
		return -1, at.checkTransaction(b.ProducerEpoch(), b.IsTransactional())
	}
	if pr != nil {
		if base, ok := pr.find(b.ProducerEpoch(), b.BaseSequence(), b.LastSequence()); ok {
			return base, nil
		}
	}
	return -1, err
}
