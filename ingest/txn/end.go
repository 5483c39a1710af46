package txn

import (
	"maps"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// endTxn ends a producer's transaction. From version 5 on his epoch rises with each
// end (KIP-890), so that a request that comes again is told from the next one.
func (c *Coordinator) endTxn(now int64, q *request, r *kmsg.EndTxnRequest) {
	a, by := c.accounts.byID[r.TransactionalID], producer{r.ProducerID, r.ProducerEpoch}
	var err *kerr.Error
	switch {
	case r.TransactionalID == "":
		err = kerr.InvalidRequest
	case a == nil:
		err = kerr.InvalidProducerIDMapping
	case a.out != nil:
		err = kerr.CoordinatorNotAvailable
	case by == a.producer && r.Version < 5:
		err = c.endKeeping(now, a, r.Commit)
	case by == a.producer && a.state.ending():
		c.hold(now, a, q)
		return
	case by == a.producer:
		err = c.endRaising(now, a, r.Commit)
	case by == a.former && r.Version >= 5:
		err = a.endAgain(r.Commit)
	case by.id != a.producer.id:
		err = kerr.InvalidProducerIDMapping
	default:
		err = kerr.ProducerFenced
	}
	if err == nil && r.Version >= 5 {
		err = c.speakable(a, q)
	}
	if err != nil {
		c.fail(q, err)
		return
	}
	c.journal.Prove() // what has ended before may be another transaction than the one that is meant
	resp := kmsg.NewPtrEndTxnResponse()
	resp.ProducerID, resp.ProducerEpoch = a.producer.id, a.producer.epoch
	c.reply(q, resp)
}

// endKeeping ends a transaction of a producer whose epoch stays. If it has ended so
// already, the answer was lost.
func (c *Coordinator) endKeeping(now int64, a *account, commit bool) *kerr.Error {
	switch {
	case a.state == ongoing:
		c.decide(now, a, commit, a.producer)
	case commit && !a.state.committed(), !commit && !a.state.aborted():
		return kerr.InvalidTxnState
	}
	return nil
}

// endRaising ends a transaction of a producer whose epoch rises with it. He may abort
// one that never began: he cannot know whether what he sent has come.
func (c *Coordinator) endRaising(now int64, a *account, commit bool) *kerr.Error {
	if a.state != ongoing {
		if commit {
			return kerr.InvalidTxnState
		}
		a.began = c.accounts.calendar.Stamp(now)
	}
	c.decide(now, a, commit, a.producer.raised())
	return nil
}

// endAgain answers a request that the producer's epoch has risen by: it comes again,
// for its answer was lost, or a time-out was faster. Whoever wants to commit what was
// aborted so is fenced, which his client can live with (KAFKA-20785).
func (a *account) endAgain(commit bool) *kerr.Error {
	switch {
	case commit && a.state.committed(), !commit && a.state.aborted():
		return nil
	case !commit && a.state.committed():
		return kerr.InvalidTxnState
	}
	return kerr.ProducerFenced
}

// decide ends a's transaction, if there is one. marker is the producer as its markers
// have him; if his epoch has risen, his requests need it from here on.
func (c *Coordinator) decide(now int64, a *account, commit bool, marker producer) {
	c.timeouts.stop(a)
	if marker != a.producer {
		a.former, a.producer = a.producer, marker
	}
	a.marker = marker
	if a.state = prepareAbort; commit {
		a.state = prepareCommit
	}
	c.accounts.store(now, a)
	if a.parts.none() {
		c.complete(now, a)
		return
	}
	end := c.tell(a)
	c.journal.Then(func(why *kerr.Error) {
		if why == nil {
			c.ends = append(c.ends, end)
		}
	})
}

// tell begins to tell a's participants, all of them, how it ended.
func (c *Coordinator) tell(a *account) End {
	a.untold = participants{partitions: maps.Clone(a.parts.partitions), groups: maps.Clone(a.parts.groups)}
	return End{
		TransactionalID: a.id, ProducerID: a.marker.id, Epoch: a.marker.epoch, Number: a.number,
		Commit: a.state.committed(), CoordinatorEpoch: c.epoch,
		Partitions: a.parts.sorted(), Groups: a.parts.sortedGroups(),
	}
}

// Ends takes the transactions whose end is decided and written since it was last
// asked, oldest first. Each is to be told to all its participants, again and again
// until they have said yes; Told says so. After Loaded it has all those of which
// not everyone is known to have been told.
func (c *Coordinator) Ends() []End {
	out := c.ends
	c.ends = nil
	return out
}

// Told tells that these participants have ended a transaction, or are no more (their
// topic was deleted). Whoever is told twice, or of a transaction that is over, does
// no harm.
func (c *Coordinator) Told(now int64, transactionalID string, number uint64, partitions []Partition, groups []string) {
	defer c.finish(now)
	a := c.accounts.byID[transactionalID]
	if a == nil || a.number != number || !a.state.ending() {
		return
	}
	for i := range partitions {
		delete(a.untold.partitions, partitions[i].place())
	}
	for _, g := range groups {
		delete(a.untold.groups, g)
	}
	if a.untold.none() {
		c.complete(now, a)
	}
}

// complete notes that everyone knows how a's transaction ended.
func (c *Coordinator) complete(now int64, a *account) {
	committed := a.state.committed()
	if a.state = completeAbort; committed {
		a.state = completeCommit
	}
	a.parts, a.untold = participants{}, participants{}
	c.accounts.store(now, a)
	c.patience.wake(a)
}
