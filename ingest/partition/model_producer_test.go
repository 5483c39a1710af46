package partition

import (
	"fmt"
	"math"
	"slices"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// modelEvent is what a producer has done in a partition: written a batch, begun or
// ended a transaction.
type modelEvent struct {
	kind          itemKind
	time          int64
	first         int64 // offset; of a begin that of the next batch
	id            int64
	epoch         int16
	fseq, lseq    int32
	transactional bool
	number        uint64
	commit        bool
}

func eventOf(b batch.Batch) modelEvent {
	e := modelEvent{kind: itemProduce, first: b.BaseOffset(), id: b.ProducerID(), epoch: b.ProducerEpoch(), transactional: b.IsTransactional()}
	if e.fseq, e.lseq = b.BaseSequence(), b.LastSequence(); b.IsControl() {
		e.kind, e.lseq = itemMarker, -1
	}
	return e
}

// producer gathers a producer's events that count.
func (p *modelPart) producer(id int64) (all []modelEvent) {
	for i, e := range p.history {
		if e.id == id && i >= p.forgotten[id] {
			all = append(all, e)
		}
	}
	return all
}

// modelStanding is what a producer's events amount to.
type modelStanding struct {
	known   bool
	epoch   int16
	free    bool         // it may go on with any sequence
	batches []modelEvent // of its epoch
	number  uint64
	open    bool

	inTransaction []int64 // the offsets of the open transaction's batches
}

func stand(events []modelEvent) (s modelStanding) {
	s.free = true
	for _, e := range events {
		if !s.known || e.epoch > s.epoch {
			s.free, s.epoch, s.batches = !s.known, e.epoch, nil
		}
		s.known = true
		switch e.kind {
		case itemProduce:
			s.batches, s.free = append(s.batches, e), false
			if s.open {
				s.inTransaction = append(s.inTransaction, e.first)
			}
		case itemBegin:
			s.number, s.open = e.number, true
		case itemMarker:
			s.number, s.open = e.number, false
			s.inTransaction = nil
		}
	}
	return s
}

// repeated is the offset of a batch among the last five that e repeats; -1 if none is.
func (s modelStanding) repeated(e *modelEvent) int64 {
	for _, b := range s.batches[max(0, len(s.batches)-5):] {
		if b.epoch == e.epoch && b.fseq == e.fseq && b.lseq == e.lseq {
			return b.first
		}
	}
	return -1
}

// judge judges a batch: the offset of a duplicate, or an error.
func (s modelStanding) judge(e *modelEvent) (duplicate int64, err error) {
	if dup := s.repeated(e); dup >= 0 {
		return dup, nil
	}
	next := int32(0)
	if n := len(s.batches); n > 0 && e.epoch == s.epoch && s.batches[n-1].lseq != math.MaxInt32 {
		next = s.batches[n-1].lseq + 1
	}
	switch {
	case s.known && e.epoch < s.epoch:
		return -1, ErrFencedProducer
	case e.fseq != next && !(s.free && (!s.known || e.epoch == s.epoch)):
		return -1, ErrOutOfOrderSequence
	case e.transactional && !(s.open && e.epoch == s.epoch):
		return -1, ErrNoTransaction
	case !e.transactional && s.open:
		return -1, ErrTransactionOpen
	}
	return -1, nil
}

// begins judges the begin of a transaction; begun is false if it is open already.
func (s modelStanding) begins(e *modelEvent) (begun bool, err error) {
	switch {
	case s.known && e.epoch < s.epoch:
		return false, ErrFencedProducer
	case s.open && e.number == s.number && e.epoch == s.epoch:
		return false, nil
	case e.number <= s.number:
		return false, ErrTransactionOver
	case s.open:
		return false, ErrTransactionOpen
	}
	return true, nil
}

// over tells whether nothing is left to end of a transaction.
func (s modelStanding) over(number uint64) bool {
	return number < s.number || number == s.number && !s.open
}

// transactions tells how the partition's stand below an offset: those that have ended
// with records, by marker, and the first offsets of the open ones (-1: no records).
func (p *modelPart) transactions(below int64) (ended []format.AbortedTransaction, commits []bool, open map[int64]int64) {
	open = map[int64]int64{}
	for _, e := range p.history {
		switch first, is := open[e.id]; {
		case e.first >= below:
		case e.kind == itemBegin:
			open[e.id] = -1
		case !is:
		case e.kind == itemProduce:
			if first < 0 {
				open[e.id] = e.first
			}
		default:
			delete(open, e.id)
			if first < 0 {
				continue
			}
			stable := e.first + 1
			for _, f := range open {
				if f >= 0 {
					stable = min(stable, f)
				}
			}
			ended = append(ended, format.AbortedTransaction{ProducerID: e.id, FirstOffset: first, LastOffset: e.first, LastStableOffset: stable})
			commits = append(commits, e.commit)
		}
	}
	return ended, commits, open
}

// stable is up to where a reader of what is committed may see.
func (m *model) stable(p *modelPart) int64 {
	hw := m.hwOf(p)
	stable := hw
	_, _, open := p.transactions(hw) // as if the log ended there
	for _, first := range open {
		if first >= 0 {
			stable = min(stable, first)
		}
	}
	return max(stable, p.logStart)
}

// aborted are those with a marker in [first, last] and records in [from, to).
func (p *modelPart) aborted(first, last, from, to int64) (list []format.AbortedTransaction) {
	ended, commits, _ := p.transactions(math.MaxInt64)
	for i, t := range ended {
		if !commits[i] && first <= t.LastOffset && t.LastOffset <= last && t.FirstOffset < to && t.LastOffset >= from {
			list = append(list, t)
		}
	}
	return list
}

// shared are those with a marker in [first, last], with records or without: others take
// part in all of them.
func (p *modelPart) shared(first, last int64) (list []format.SharedTransaction) {
	ended, _, _ := p.transactions(math.MaxInt64)
	for _, e := range p.history {
		if e.kind != itemMarker || e.first < first || e.first > last {
			continue
		}
		t := format.SharedTransaction{ProducerID: e.id, Number: e.number, FirstOffset: e.first, LastOffset: e.first}
		if e.commit {
			t.Partitions, t.Groups = 2, 1 // as all tests tell
		}
		if i := slices.IndexFunc(ended, func(a format.AbortedTransaction) bool { return a.LastOffset == e.first }); i >= 0 {
			t.FirstOffset = ended[i].FirstOffset
		}
		list = append(list, t)
	}
	return list
}

func (p *modelPart) verifyAborted(v *View, rows []TailRef) error {
	for i := range rows {
		from, to := rows[i].First, rows[(i*7+3)%len(rows)].Last+1
		expected := p.aborted(rows[0].First, math.MaxInt64, from, to)
		if found := v.Aborted(from, to); !slices.Equal(found, expected) {
			return fmt.Errorf("aborted in [%d, %d): expected %v, found %v", from, to, expected, found)
		}
	}
	return nil
}

func (p *modelPart) verifyProducers(s *Set) error {
	known := map[int64]bool{}
	for _, e := range p.history {
		if len(p.producer(e.id)) > 0 {
			known[e.id] = true
		}
	}
	_, _, open := p.transactions(math.MaxInt64)
	for _, pr := range s.Producers(p.key) {
		at := stand(p.producer(pr.ID))
		last, first := int32(-1), int64(-1)
		if n := len(at.batches); n > 0 {
			last = at.batches[n-1].lseq
		}
		if f, is := open[pr.ID]; is {
			first = f
		}
		if !known[pr.ID] || at.epoch != pr.Epoch || last != pr.LastSequence || first != pr.TxnStart {
			return fmt.Errorf("producer %+v: expected %+v, in a transaction from %d", pr, at, first)
		}
		delete(known, pr.ID)
	}
	if len(known) > 0 {
		return fmt.Errorf("producers are missing: %v", known)
	}
	for id := range open {
		at := stand(p.producer(id))
		if epoch, number, open := s.OpenTransaction(p.key, id); !open || epoch != at.epoch || number != at.number {
			return fmt.Errorf("transaction of producer %d: expected %d of epoch %d, found %d of %d, %v", id, at.number, at.epoch, number, epoch, open)
		}
	}
	return nil
}

// verifySealed compares what a range tells of transactions.
func (m *model) verifySealed(r *SealRange) error {
	for _, s := range r.Partitions {
		p := m.byRef(s.Ref)
		last := s.Batches[len(s.Batches)-1].Last
		_, _, at := p.transactions(last + 1)
		var open []format.OpenTransaction
		for id := int64(0); id < 100; id++ {
			if first, is := at[id]; is && first >= 0 {
				open = append(open, format.OpenTransaction{ProducerID: id, FirstOffset: first})
			}
		}
		aborted, shared := p.aborted(s.Batches[0].First, last, 0, math.MaxInt64), p.shared(s.Batches[0].First, last)
		if !slices.Equal(s.Aborted, aborted) || !slices.Equal(s.Open, open) || !slices.Equal(s.Shared, shared) {
			return fmt.Errorf("sealed up to offset %d: expected %v aborted, %v shared, %v open, found %v, %v, %v", last, aborted, shared, open, s.Aborted, s.Shared, s.Open)
		}
	}
	return nil
}
