package txn

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/journal"
)

// Coordinator owns the transactional ids of one slot. It is not safe for
// concurrent use: one goroutine drives it.
type Coordinator struct {
	o     Options
	epoch int32

	loaded bool
	gone   *kerr.Error // why the Coordinator was unloaded

	accounts accounts
	timeouts timeouts
	journal  journal.Journal
	ends     []End
	patience patience
	room     room

	nextExpiry int64
}

// New returns an empty Coordinator: Load and Loaded come next. epoch is the term in
// which the slot is led: markers say it.
func New(o Options, epoch int32) *Coordinator {
	c := &Coordinator{o: o, epoch: epoch, accounts: accounts{byID: make(map[string]*account)}}
	c.timeouts = timeouts{o: &c.o, open: make(map[string]*account)}
	return c
}

// Load takes one record of the slot's map, in the order of keys. An error means
// that the record is damaged or of a newer version: its transactional id is out of
// service, and the others are not. Loading goes on; each further record of that id
// gives the same error.
func (c *Coordinator) Load(key string, value []byte) error { return c.accounts.load(key, value) }

// Loaded ends loading, and begins to serve. now is in milliseconds, here and in all
// calls.
func (c *Coordinator) Loaded(now int64) {
	defer c.finish(now)
	c.loaded = true
	c.accounts.calendar.Begin(now)
	c.nextExpiry = now + c.o.ExpirationInterval
	for _, a := range c.accounts.pick(func(a *account) bool { return a.state == ongoing || a.state.ending() }) {
		if a.state.ending() {
			c.ends = append(c.ends, c.tell(a))
			continue
		}
		left := a.began + a.timeout - c.accounts.calendar.At(now)
		c.timeouts.start(now, a, min(max(left, 0), a.timeout))
	}
}

// Handle works on a call. Its answer leaves from within this call or a later one.
func (c *Coordinator) Handle(now int64, call Call) {
	defer c.finish(now)
	switch {
	case c.gone != nil:
		call.Fail(c.gone)
	case !c.loaded:
		call.Fail(kerr.CoordinatorLoadInProgress)
	default:
		c.handle(now, &request{Call: call})
	}
}

func (c *Coordinator) handle(now int64, q *request) {
	if q.Request == nil {
		c.join(now, q, q.Join)
		return
	}
	switch r := q.Request.(type) {
	case *kmsg.InitProducerIDRequest:
		c.initProducer(now, q, r)
	case *kmsg.EndTxnRequest:
		c.endTxn(now, q, r)
	case *kmsg.DescribeTransactionsRequest:
		c.describe(q, r)
	case *kmsg.ListTransactionsRequest:
		c.listTransactions(now, q, r)
	default:
		panic(fmt.Sprintf("txn: a coordinator was given a request of key %d, which it has no part in", r.Key()))
	}
}

// reply answers a request, once all is written that was made by the end of the call
// under way.
func (c *Coordinator) reply(q *request, resp kmsg.Response) {
	resp.SetVersion(q.Request.GetVersion())
	c.journal.Then(func(why *kerr.Error) {
		if why != nil {
			resp = ErrorResponse(q.Request, why)
		}
		q.Reply(resp)
	})
}

// fail is reply, and the same for a Join, with an error. It would end the work of a
// producer for whom things have gone on elsewhere.
func (c *Coordinator) fail(q *request, err *kerr.Error) {
	c.journal.Prove()
	c.journal.Then(func(why *kerr.Error) {
		if why != nil {
			err = why
		}
		q.Fail(err)
	})
}

// Tick does what is due.
func (c *Coordinator) Tick(now int64) {
	defer c.finish(now)
	if !c.loaded || c.gone != nil {
		return
	}
	for q := c.patience.over(now); q != nil; q = c.patience.over(now) {
		c.fail(q, kerr.ConcurrentTransactions)
	}
	for _, a := range c.timeouts.overdue(now) {
		c.decide(now, a, false, a.producer.raised()) // fenced: what it has on its way comes too late
	}
	if now >= c.nextExpiry {
		c.nextExpiry = now + c.o.ExpirationInterval
		c.accounts.expire(now, c.o.IDExpiration)
	}
}

// Deadline is when Tick shall be called next; false: nothing is to be done by time.
func (c *Coordinator) Deadline() (int64, bool) {
	if !c.loaded || c.gone != nil {
		return 0, false
	}
	at := c.nextExpiry
	if look, ok := c.timeouts.next(); ok {
		at = min(at, look)
	}
	if held, ok := c.patience.next(); ok {
		at = min(at, held)
	}
	return at, len(c.accounts.byID) > 0
}

// Configure changes the options. They hold for what comes.
func (c *Coordinator) Configure(o Options) { c.o = o }

// SetWall tells what the wall clock says, in ms since 1970, when the steady time
// is now. Without it, it says the same.
func (c *Coordinator) SetWall(now, wall int64) { c.accounts.calendar.Set(now, wall) }

// SetRoom tells by how many bytes the slot's records may grow, each counted with
// its key, its value and 64 more. Without it, there is no bound.
func (c *Coordinator) SetRoom(bytes int64) { c.room = room{told: true, left: bytes} }

// Writes takes the writes that were made since it was last asked, in order.
func (c *Coordinator) Writes() []Write { return c.journal.Writes() }

// Written tells that all writes up to number are replicated, and releases the
// answers and Ends that waited for them.
func (c *Coordinator) Written(number uint64) { c.journal.Written(number) }

// Unload ends the Coordinator: everyone who waits, and every call that comes, is
// answered with err, for it is not known which writes will last.
func (c *Coordinator) Unload(err *kerr.Error) {
	if c.gone != nil {
		return
	}
	c.gone = err
	c.journal.End(err)
	c.patience.end(err)
	c.accounts, c.timeouts, c.ends = accounts{}, timeouts{}, nil
}

// finish ends each call that may change something.
func (c *Coordinator) finish(now int64) {
	for q := c.patience.woken(); q != nil; q = c.patience.woken() {
		c.handle(now, q)
	}
	c.accounts.flush(&c.journal)
	c.journal.Finish()
}
