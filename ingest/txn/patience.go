package txn

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// request is a call on its way through the Coordinator.
type request struct {
	Call
	until int64    // it is held until then at most; 0: it was not held yet
	waits *account // whose end it waits for; nil: it does not wait
}

// patience has the requests that wait for the end of a transaction to be told. What
// comes then would be refused with CONCURRENT_TRANSACTIONS in Kafka, and come again
// after a pause of the client's; here it goes on as soon as it can, and is refused
// only after holdTime.
//
// queue is in the order in which they came. Those that went on stay in it until they
// are the first.
type patience struct {
	queue  []*request
	weight int        // of those that wait
	told   []*account // their ends are told, and requests have waited for that
}

const (
	holdTime = 1000 // in ms
	// heldMax bounds what waits, in partitions and requests; heldByOne the requests
	// for one transactional id.
	heldMax   = 100_000
	heldByOne = 200
)

// weight is what a request counts for while it waits.
func (q *request) weight() int {
	if q.Join == nil {
		return 1
	}
	return 1 + len(q.Join.Partitions)
}

// hold lets a request wait until all participants know how a's transaction ended.
func (c *Coordinator) hold(now int64, a *account, q *request) {
	if !c.patience.add(now, a, q) {
		c.fail(q, kerr.ConcurrentTransactions)
	}
}

// add tells whether the request may wait.
func (p *patience) add(now int64, a *account, q *request) bool {
	if len(a.waiting) >= heldByOne || p.weight+q.weight() > heldMax || q.until != 0 && now >= q.until {
		return false
	}
	if q.until == 0 {
		q.until = now + holdTime
		p.queue = append(p.queue, q)
	}
	q.waits = a
	a.waiting = append(a.waiting, q)
	p.weight += q.weight()
	return true
}

// next is when the patience with the first that waits is over.
func (p *patience) next() (int64, bool) {
	for len(p.queue) > 0 && p.queue[0].waits == nil {
		p.queue[0] = nil
		p.queue = p.queue[1:]
	}
	if len(p.queue) == 0 {
		p.queue = nil
		return 0, false
	}
	return p.queue[0].until, true
}

// over takes a request that has waited for too long, or returns nil.
func (p *patience) over(now int64) *request {
	if at, ok := p.next(); !ok || at > now {
		return nil
	}
	q := p.queue[0]
	q.waits.waiting = slices.DeleteFunc(q.waits.waiting, func(w *request) bool { return w == q })
	p.leave(q)
	return q
}

// leave ends a request's wait.
func (p *patience) leave(q *request) {
	q.waits = nil
	p.weight -= q.weight()
}

// wake notes that all participants know how a's transaction ended.
func (p *patience) wake(a *account) {
	if len(a.waiting) > 0 {
		p.told = append(p.told, a)
	}
}

// woken takes a request that may go on, or returns nil. One that ends the next transaction
// lets those behind it wait on.
func (p *patience) woken() *request {
	for ; len(p.told) > 0; p.told = p.told[1:] {
		if a := p.told[0]; len(a.waiting) > 0 && !a.state.ending() {
			q := a.waiting[0]
			a.waiting = a.waiting[1:]
			p.leave(q)
			return q
		}
	}
	return nil
}

// end answers all that wait with err.
func (p *patience) end(err *kerr.Error) {
	for _, q := range p.queue {
		if q.waits != nil {
			q.Fail(err)
		}
	}
	*p = patience{}
}
