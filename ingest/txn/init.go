package txn

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// initProducer begins a producer's work: whoever worked under this transactional id
// before is fenced, and his transaction aborted. A producer that says who he was
// (KIP-360) is only let in if nobody has come since.
func (c *Coordinator) initProducer(now int64, q *request, r *kmsg.InitProducerIDRequest) {
	claimed := producer{r.ProducerID, r.ProducerEpoch}
	// Some clients begin with zeroes, which name nobody here. Taken for a request that comes
	// again, each of their runs would get the epoch of the one before.
	if r.Version < 3 || claimed == (producer{}) {
		claimed = nobody
	}
	a, err := c.initAccount(q, r, claimed)
	if err != nil {
		c.fail(q, err)
		return
	}
	if a.state == ongoing {
		c.decide(now, a, false, a.producer.raised())
		if claimed == nobody {
			a.former = nobody // he who is fenced gets no second chance
		}
	}
	if a.state.ending() {
		c.hold(now, a, q)
		return
	}
	if claimed == nobody || claimed != a.former { // else the answer was lost
		a.former = claimed
		a.producer = a.producer.raised()
	}
	a.state, a.began, a.timeout = empty, -1, int64(r.TransactionTimeoutMillis)
	c.accounts.store(now, a)
	if err := c.speakable(a, q); err != nil {
		c.fail(q, err)
		return
	}
	resp := kmsg.NewPtrInitProducerIDResponse()
	resp.ProducerID, resp.ProducerEpoch = a.producer.id, a.producer.epoch
	c.reply(q, resp)
}

// initAccount finds the account that a producer may begin with, or makes it.
func (c *Coordinator) initAccount(q *request, r *kmsg.InitProducerIDRequest, claimed producer) (*account, *kerr.Error) {
	id := ""
	if r.TransactionalID != nil {
		id = *r.TransactionalID
	}
	timeout := int64(r.TransactionTimeoutMillis)
	a := c.accounts.byID[id]
	switch {
	case id == "", len(id) > idMax, (claimed.id < 0) != (claimed.epoch < 0):
		return nil, kerr.InvalidRequest
	case timeout <= 0 || timeout > c.o.MaxTimeout:
		return nil, kerr.InvalidTransactionTimeout
	case a == nil:
		return c.create(id, q)
	case a.out != nil:
		return nil, kerr.CoordinatorNotAvailable
	case claimed == nobody || claimed == a.producer || claimed == a.former && a.state != ongoing:
		return a, nil
	}
	return nil, kerr.ProducerFenced
}

// create makes the account of a transactional id that is not known. Whoever its
// producer says that he was, he begins anew (KIP-360).
func (c *Coordinator) create(id string, q *request) (*account, *kerr.Error) {
	switch {
	case q.NewID < 0:
		return nil, kerr.CoordinatorLoadInProgress
	case len(c.accounts.byID) >= c.o.MaxIDs || !c.room.takeID(id):
		return nil, kerr.PolicyViolation
	}
	a := &account{id: id, producer: producer{q.NewID, -1}, former: nobody, marker: nobody, began: -1}
	c.accounts.byID[id] = a
	return a, nil
}

// speakable gives an account's producer the new id that was brought if his epochs are
// exhausted: nobody may be told the last one.
func (c *Coordinator) speakable(a *account, q *request) *kerr.Error {
	if a.producer.epoch <= ExhaustedEpoch {
		return nil
	}
	if q.NewID < 0 {
		return kerr.CoordinatorLoadInProgress
	}
	a.producer = producer{q.NewID, 0}
	a.stored.whole = true
	c.accounts.list(a)
	return nil
}
