package partition

import "fmt"

// errSequenceReused is an unknown producer to clients. librdkafka then aborts and takes a new epoch,
// whereas a sequence out of order would end it.
var errSequenceReused = fmt.Errorf("the transaction began with a sequence that an earlier one has written; "+
	"abort it, and create a new producer if the next one fails too: %w", ErrUnknownProducer)

// reuse is a transaction on one connection. A late copy of a batch comes on a connection that its
// client has left, and must not fail the transaction.
type reuse struct {
	producer            producerKey
	transaction, source uint64
}

// reuses is the set of the newest maxDropped. An entry matters only for the batches that were in flight behind its first.
type reuses struct {
	has   map[reuse]bool
	order deque[reuse]
}

func (s *reuses) add(r reuse) {
	if s.has[r] {
		return
	}
	if s.has == nil {
		s.has = map[reuse]bool{}
	}

	if s.order.len() == maxDropped {
		delete(s.has, *s.order.at(0))
		s.order.pop()
	}
	s.has[r] = true
	s.order.push(r)
}

// repeatableSince is the first offset of what a batch may repeat, or none. A transactional batch
// repeats only those of its own transaction: after an abort, librdkafka gives new records the
// sequences for which it had no response.
func (r *proposed) repeatableSince(p *part, pr *proposal, run *runningProducer, c *Produce) int64 {
	if !c.Batch.IsTransactional() {
		return 0
	}
	if !run.open {
		return none
	}

	since := none
	boundary := r.find(run, func(q *proposal) bool {
		if q.kind == itemProduce {
			since = q.base
		}
		return q.kind != itemProduce
	})
	if boundary != nil {
		return since
	}
	return min(since, p.state.transactions.firstOf(pr.producer.id))
}

// refuseReuse returns the error for a sequence of a transaction that has ended. The batches behind it
// fail too: one of them may be in sequence, and librdkafka can take its acknowledgement for all.
func (r *proposed) refuseReuse(pr *proposal, run *runningProducer, c *Produce) error {
	if err := run.checkTransaction(pr.epoch, true); err != nil {
		return err
	}

	if c.Source != 0 {
		r.reused.add(reuse{pr.producer, run.number, c.Source})
	}
	return fmt.Errorf("expected sequence %d, found %d: %w", nextSequence(run.last), pr.first, errSequenceReused)
}

// checkAccepted refuses a batch if the transaction that it was accepted for has been replaced, or has failed.
func (r *proposed) checkAccepted(pr *proposal, run *runningProducer, c *Produce) error {
	if c.Transaction == 0 || pr.epoch != run.epoch {
		return nil
	}

	if c.Transaction != run.number {
		return fmt.Errorf("expected a batch of transaction %d, found one of %d: %w", run.number, c.Transaction, ErrNoTransaction)
	}
	if r.reused.has[reuse{pr.producer, run.number, c.Source}] {
		return errSequenceReused
	}
	return nil
}
