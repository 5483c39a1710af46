package partition

import (
	"errors"
	"fmt"

	"thermocline/wal/shard"
)

// Why what belongs to a transaction is refused.
var (
	// ErrNoTransaction: a transactional batch whose producer has no transaction open
	// here with its epoch. A BeginTransaction must come first.
	ErrNoTransaction = errors.New("partition: producer has no open transaction")
	// ErrTransactionOver: the transaction to begin has ended here, or a later one has.
	ErrTransactionOver = errors.New("partition: transaction is over")
	// ErrTransactionOpen: an older transaction of the producer is open: neither can
	// another one begin, nor may the producer write outside of it.
	ErrTransactionOpen = errors.New("partition: producer has an open transaction")
	// ErrTooManyTransactions: MaxOpenTransactions are open in the partition, or
	// MaxOpenInShard in the shard.
	ErrTooManyTransactions = errors.New("partition: too many open transactions")
)

const (
	// MaxOpenTransactions bounds the transactions that are open in one partition.
	MaxOpenTransactions = 10_000
	// MaxOpenInShard bounds those of all its partitions: their producers are never
	// forgotten, and may not take the place of all others (ProducersMax).
	MaxOpenInShard = ProducersMax / 2
)

// BeginTransaction opens a producer's transaction in a partition, which takes
// transactional batches into open ones only. Number is the transaction's among those of
// its transactional id, from 1 on: it names the transaction for ever, and what has ended
// here never begins again, however late the command comes. If it is open under this
// number already, nothing happens. Result: nil.
type BeginTransaction struct {
	Key        Key
	ProducerID int64
	Epoch      int16
	Number     uint64
}

// EndTransaction writes the marker that commits or aborts a transaction. It may be
// repeated: what has ended stays as it is. A partition where nothing was begun gets the
// marker too, and takes the transaction no more. Result: EndResult.
type EndTransaction struct {
	Key        Key
	ProducerID int64
	// Epoch is the marker's: from here on older ones are fenced.
	Epoch int16
	// Number is the transaction's; 0: whichever is open, if one is.
	Number uint64
	Commit bool
	// CoordinatorEpoch is told in the marker.
	CoordinatorEpoch int32
	// Partitions and Groups are how many take part in all: told in the marker, so that
	// a restore can see whether it has all of them.
	Partitions, Groups uint32
}

// EndResult is where a marker lies.
type EndResult struct {
	// Offset is -1 if the transaction had ended already: then nothing was written.
	Offset int64
}

// OpenTransaction tells which transaction of a producer is open in a partition.
func (s *Set) OpenTransaction(k Key, producer int64) (epoch int16, number uint64, open bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	p := s.applied.parts.byKey[k]
	if p == nil || !p.state.transactions.has(producer) {
		return 0, 0, false
	}
	pr := p.producer(producer)
	return pr.epoch, pr.number, true
}

// checkTransaction lets a batch pass that is in its producer's open transaction, or in
// none while none is open.
func (g *progress) checkTransaction(epoch int16, transactional bool) error {
	switch {
	case transactional && (!g.open || epoch != g.epoch):
		return fmt.Errorf("transactional batch of epoch %d: %w", epoch, ErrNoTransaction)
	case !transactional && g.open:
		return fmt.Errorf("batch outside of transaction %d: %w", g.number, ErrTransactionOpen)
	}
	return nil
}

// begin opens a transaction. begun is false if it was open already.
func (g *progress) begin(epoch int16, number uint64) (begun bool, err error) {
	switch {
	case epoch < g.epoch:
		return false, fmt.Errorf("begin transaction %d: expected epoch %d or more, found %d: %w", number, g.epoch, epoch, ErrFencedProducer)
	case g.open && number == g.number && epoch == g.epoch:
		return false, nil
	case number <= g.number:
		return false, fmt.Errorf("begin transaction %d: expected more than %d: %w", number, g.number, ErrTransactionOver)
	case g.open:
		return false, fmt.Errorf("begin transaction %d: %d is open: %w", number, g.number, ErrTransactionOpen)
	}
	g.raise(epoch)
	g.open, g.number = true, number
	return true, nil
}

// end ends what m names, and completes m: its number, and that it aborts what was begun
// under an older one, of which the coordinator knows nothing. ended is false if it was
// over already.
func (g *progress) end(m *Marker) (ended bool, err error) {
	if m.Number == 0 && g.open {
		if m.Epoch < g.epoch {
			return false, fmt.Errorf("end transaction %d: expected epoch %d or more, found %d: %w", g.number, g.epoch, m.Epoch, ErrFencedProducer)
		}
		m.Number = g.number
	}
	if m.Number < g.number || m.Number == g.number && !g.open {
		return false, nil
	}
	m.Commit = m.Commit && (!g.open || m.Number == g.number)
	m.Epoch = max(m.Epoch, g.epoch)
	g.raise(m.Epoch)
	g.open, g.number = false, m.Number
	return true, nil
}

// beginTransaction prepares what opens a transaction, unless it is open already.
func (r *proposed) beginTransaction(a *applied, c *BeginTransaction, ticket uint64, payload []byte) ([]byte, shard.Prepared) {
	p, err := a.parts.find(c.Key)
	if err != nil {
		return payload, shard.Prepared{Err: err}
	}
	pr := proposal{ticket: ticket, kind: itemBegin, part: p, producer: producerKey{p.state.ref, c.ProducerID}, epoch: c.Epoch, number: c.Number}
	run := r.running(p, pr.producer, p.producer(c.ProducerID))
	begun, err := run.begin(c.Epoch, c.Number)
	if err == nil && begun {
		err = a.room(p, r.opening)
	}
	if err != nil || !begun {
		return payload, r.repeated(&run, &pr, err)
	}
	start := len(payload)
	payload = beginItem(payload, itemBegin, 1, p.state.ref)
	payload, _, _ = appendCommand(payload, c)
	r.pushOf(&pr, &run)
	return endItem(payload, start), shard.Prepared{}
}

// room refuses to open one transaction more if too many may be by then: opening ones are on
// their way.
func (a *applied) room(p *part, opening int) error {
	here := 0
	if t := p.state.transactions; t != nil {
		here = len(t.open)
	}
	if here+opening < MaxOpenTransactions && a.expiry.open+opening < MaxOpenInShard {
		return nil
	}
	return fmt.Errorf("begin transaction: expected at most %d open in the partition and %d in the shard, found %d and %d: %w",
		MaxOpenTransactions, MaxOpenInShard, here, a.expiry.open, ErrTooManyTransactions)
}

// repeated is the answer for what begins or ends a transaction that has begun or ended
// before: it shares the fate of what did so, if that is in flight.
func (r *proposed) repeated(run *runningProducer, pr *proposal, err error) shard.Prepared {
	if err != nil {
		return shard.Prepared{Err: err}
	}
	if q := r.find(run, func(q *proposal) bool { return q.kind == pr.kind && q.number == pr.number }); q != nil {
		return shard.Prepared{SameAs: q.ticket, Result: q.result}
	}
	return shard.Prepared{Final: true}
}

// endTransaction prepares the marker, unless the transaction is over already.
func (r *proposed) endTransaction(a *applied, c *EndTransaction, ticket uint64, payload []byte) ([]byte, shard.Prepared) {
	p, err := a.parts.writable(c.Key)
	if err != nil {
		return payload, shard.Prepared{Err: err}
	}
	m := Marker{c.ProducerID, c.Epoch, c.Commit, c.CoordinatorEpoch, c.Number, c.Partitions, c.Groups}
	pr := proposal{ticket: ticket, kind: itemMarker, part: p, producer: producerKey{p.state.ref, c.ProducerID}}
	run := r.running(p, pr.producer, p.producer(c.ProducerID))
	ended, err := run.end(&m)
	if pr.epoch, pr.number = m.Epoch, m.Number; err != nil || !ended {
		prep := r.repeated(&run, &pr, err)
		if prep.Final {
			prep.Result = EndResult{Offset: -1}
		}
		return payload, prep
	}
	pr.base = p.next()
	pr.result = EndResult{Offset: pr.base}
	payload = appendBatch(payload, itemMarker, p.state.ref, m.build(r.now), pr.base, p.state.leaderEpoch(r.term))
	r.pushBatch(&pr, &run, pr.base+1)
	return payload, shard.Prepared{Result: pr.result}
}
