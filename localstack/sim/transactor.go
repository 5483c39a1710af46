package sim

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/partition"
	"thermocline/ingest/txn"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// transactor is a producer with a transactional id. It does one thing after the other, as
// real ones do: it gets an id and an epoch, writes batches to several partitions, waits
// for their acknowledgement, commits an offset, ends the transaction, and begins the next.
type transactor struct {
	x       *transactions
	n       int // counts transactors
	index   int // of its transactional id
	v2      bool
	id      int64 // -1: it has yet to be given one
	epoch   int16
	next    map[partition.Key]int32 // sequences
	t       *transaction            // nil: none is under way
	paused  int64
	waits   int64 // until when it waits for an answer
	request int   // the one that it waits for
	anew    bool  // its epoch is to rise before it goes on
	inTurn  bool  // it had begun before its successor was there, and goes on until it is fenced
	gone    bool
	commits int
}

// transaction is one as its producer sees it, and what became of it.
type transaction struct {
	by      *transactor
	batches []*transactional
	offset  int64 // what it has yet to commit for its input; -1: nothing
	joined  bool  // partitions were announced: transactions v1
	ending  bool  // nothing is written any more
	commit  bool  // a commit was asked for
	late    bool  // that was when another producer had begun with its id
	told    bool  // the producer was told that it is committed
	fate    fate
}

// fate is how a transaction ended in the log of some partition.
type fate uint8

const (
	undecided fate = iota
	committedFate
	abortedFate
)

// transactional is a batch of a transaction.
type transactional struct {
	id       uint64
	key      partition.Key
	sequence int32
	records  int32
	acked    bool
	attempt  int
	waits    int64
	found    int // times in the log
}

func newTransactor(x *transactions, index, n int) *transactor {
	return &transactor{x: x, n: n, index: index, v2: (index+n)%2 == 0, id: -1, epoch: -1}
}

func (c *transactor) name() string { return fmt.Sprint("id-", c.index) }

// slot is that of c's transactional id.
func (c *transactor) slot() uint32 { return txnSlot(c.index % shards) }

// work does the next thing, and comes back.
func (c *transactor) work() {
	x, w := c.x, c.x.w
	if c.gone {
		if x.living[c.index] == c {
			x.succeed(c.index) // its process was started again
		}
		return
	}
	w.after(w.between(5, 40), c.work)
	switch {
	case w.now < c.paused && !w.calm, w.now < c.waits:
	case c.id < 0 || c.anew:
		c.begin()
	case c.t == nil:
		if !w.quiet && c.inTurn {
			c.t = c.plan()
			x.all = append(x.all, c.t)
		}
	case !c.t.ending:
		c.write()
	default:
		c.end()
	}
}

// ask sends a request, and takes the answer unless it comes too late.
func (c *transactor) ask(req kmsg.Request, done func(kmsg.Response)) {
	c.request++
	request := c.request
	c.waits = c.x.w.now + requestTimeout
	c.x.request(c.slot(), req, func(resp kmsg.Response) {
		if request == c.request && !c.gone {
			c.waits = 0
			done(resp)
		}
	})
}

// failed takes an error code; false: there is none. What cannot be repeated ends the
// producer.
func (c *transactor) failed(code int16) bool {
	if code == 0 {
		return false
	}
	if movesOn(kerr.TypedErrorForCode(code)) {
		c.waits = c.x.w.now + c.x.w.between(20, 100)
		return true
	}
	c.x.w.log("fenced", uint64(c.index), uint64(c.n), uint64(code))
	c.x.counts.Fenced++
	c.gone = true
	return true
}

// begin asks for an id and an epoch, which fences whoever had them.
func (c *transactor) begin() {
	req := kmsg.NewPtrInitProducerIDRequest()
	id := c.name()
	req.Version, req.TransactionalID, req.TransactionTimeoutMillis = 5, &id, int32(transactionTimeout)
	req.ProducerID, req.ProducerEpoch = c.id, c.epoch
	c.ask(req, func(r kmsg.Response) {
		resp := r.(*kmsg.InitProducerIDResponse)
		if c.failed(resp.ErrorCode) {
			return
		}
		c.x.begun[id] = max(c.x.begun[id], c.n)
		c.raised(resp.ProducerID, resp.ProducerEpoch)
		c.anew, c.inTurn = false, c.inTurn || c.x.living[c.index] == c
	})
}

// raised takes a new epoch, with which sequences begin anew.
func (c *transactor) raised(id int64, epoch int16) {
	c.x.w.log("producer", uint64(c.index), uint64(c.n), uint64(id), uint64(epoch))
	c.id, c.epoch, c.next = id, epoch, map[partition.Key]int32{}
}

// plan draws the batches of a transaction.
func (c *transactor) plan() *transaction {
	w, t := c.x.w, &transaction{by: c, offset: -1}
	if in := c.x.inputs[c.index]; w.rng.IntN(3) > 0 {
		t.offset, in.commits = int64(len(in.commits)), append(in.commits, t)
	}
	for range 1 + w.rng.IntN(5) {
		s := w.rng.IntN(shards)
		b := &transactional{id: uint64(c.x.newID()) | 1<<60, key: topicKey(s, w.rng.IntN(partitions)), records: 1 + int32(w.rng.IntN(3))}
		b.sequence = c.next[b.key]
		c.next[b.key] += b.records
		t.batches = append(t.batches, b)
		c.x.of[b.id] = t
	}
	return t
}

// write sends what is due. Under transactions v2 all batches are under way at once, and overtake
// each other. Else it is one of each partition: one that does not know the producer takes any first.
func (c *transactor) write() {
	t, w := c.t, c.x.w
	if !c.v2 && !t.joined {
		c.announce()
		return
	}
	busy, left := map[partition.Key]bool{}, false
	for _, b := range t.batches {
		if b.acked {
			continue
		}
		left = true
		if !busy[b.key] && w.now >= b.waits {
			c.send(t, b)
		}
		busy[b.key] = !c.v2
	}
	switch {
	case left:
		t.ending = w.chance(0.03) // it gives up, whatever is under way
	case t.offset >= 0:
		c.commitOffset()
	default:
		t.ending, t.commit = true, w.rng.IntN(4) > 0
		t.late = t.commit && c.n < c.x.begun[c.name()]
	}
}

// commitOffset adds the offset of what was consumed to the transaction.
func (c *transactor) commitOffset() {
	t := c.t
	c.waits = c.x.w.now + requestTimeout
	c.x.inputs[c.index].commit(c, t.offset, func(code int16) {
		if c.t != t || t.offset < 0 || c.gone {
			return
		}
		if c.waits = 0; !c.failed(code) {
			t.offset = -1
		}
	})
}

// announce says which partitions take part, as producers of transactions v1 do.
func (c *transactor) announce() {
	j := txn.Join{TransactionalID: c.name(), ProducerID: c.id, Epoch: c.epoch, Add: true, Announced: true}
	for _, b := range c.t.batches {
		j.Partitions = append(j.Partitions, place(b.key))
	}
	t := c.t
	c.waits = c.x.w.now + requestTimeout
	c.x.join(c.slot(), j, func(out txn.Joined) {
		if c.t != t {
			return
		}
		c.waits = 0
		if out.Err == nil {
			t.joined = true
		} else {
			c.failed(out.Err.Code)
		}
	})
}

func place(k partition.Key) txn.Partition {
	return txn.Partition{Topic: k.Topic, Name: fmt.Sprint("t", shardOf(k)), Partition: k.Partition}
}

// send makes one attempt at a batch. Some lie in a socket until their transaction is long over.
func (c *transactor) send(t *transaction, b *transactional) {
	w := c.x.w
	b.attempt++
	attempt := b.attempt
	b.waits = w.now + requestTimeout
	r := w.leaderOf(w.moves.route(b.key))
	if r == nil {
		return
	}
	gen := r.node.gen
	made := &partition.Produce{Key: b.key, Batch: c.batch(b), NewEpoch: c.v2}
	delay := w.between(0, 4)
	if w.chance(0.05) {
		delay, b.waits = w.between(10, transactionTimeout), w.now+w.between(10, 100)
	}
	w.after(delay, func() {
		if !r.alive(gen) {
			return
		}
		c.x.lead(r, c, b, made, func(err error) {
			if w.chance(0.05) {
				err = shard.ErrUnknownFate // the connection broke before the answer
			}
			w.after(w.between(0, 4), func() { c.answered(t, b, attempt, err) })
		})
	})
}

func (c *transactor) batch(b *transactional) batch.Batch {
	build := batch.NewBuilder(batch.BuilderOptions{
		Transactional: true, Producer: &batch.Producer{ID: c.id, Epoch: c.epoch, Sequence: b.sequence},
	})
	for range b.records {
		build.Add(1_700_000_000_000+c.x.w.now, nil, idBytes(b.id))
	}
	return build.Build()
}

// errAbort is what a producer hears whose transaction cannot go on.
var errAbort = errors.New("sim: the transaction is to be aborted")

// lead is what a partition's leader does with a transactional batch: a transaction that
// is not open there is begun first, once its coordinator has told its number.
func (x *transactions) lead(r *replica, c *transactor, b *transactional, made *partition.Produce, done func(error)) {
	id, epoch := made.Batch.ProducerID(), made.Batch.ProducerEpoch()
	made = new(*made) // Each copy that arrives is accepted for a transaction of its own.
	if with, number, open := r.set.OpenTransaction(b.key, id); open && with == epoch {
		made.Transaction = number
		x.propose(r, b, made, nil, done)
		return
	}
	gen := r.node.gen
	x.join(c.slot(), txn.Join{
		TransactionalID: c.name(), ProducerID: id, Epoch: epoch, Add: made.NewEpoch, Partitions: []txn.Partition{place(b.key)},
	}, func(j txn.Joined) {
		switch {
		case !r.alive(gen):
		case j.Err != nil || j.Partitions[0] != nil:
			done(errAbort)
		default:
			made.Transaction = j.Number
			x.propose(r, b, made, &partition.BeginTransaction{Key: b.key, ProducerID: id, Epoch: epoch, Number: j.Number}, done)
		}
	})
}

func (x *transactions) propose(r *replica, b *transactional, made *partition.Produce, begin *partition.BeginTransaction, done func(error)) {
	p := &shard.Proposal{Commands: []any{made}, Bytes: len(made.Batch), Acks: shard.AcksAll}
	if begin != nil {
		p.Commands = []any{begin, p.Commands[0]}
	}
	p.Done = func(out []shard.Outcome) {
		last := out[len(out)-1]
		x.w.log("txn-answer", uint64(r.node.index), uint64(r.shard), b.id&0xffffffff, b2u(last.Err == nil))
		switch {
		case last.Err == nil:
			x.w.checkAck(r, b.key, b.id, last.Result.(partition.ProduceResult).BaseOffset)
			done(nil)
		case expected(last.Err), made.NewEpoch && errors.Is(last.Err, partition.ErrOutOfOrderSequence):
			done(last.Err)
		case transactionOver(last.Err):
			done(errAbort)
		default:
			x.w.violate("outcome-expected", "shard %d: batch %d of a transaction: %v", r.shard, b.id, last.Err)
		}
	}
	x.w.submit(r, p)
}

// transactionOver are refusals of what comes late.
func transactionOver(err error) bool {
	for _, e := range []error{
		partition.ErrNoTransaction, partition.ErrTransactionOver, partition.ErrTransactionOpen,
		partition.ErrFencedProducer, partition.ErrOutOfOrderSequence, partition.ErrUnknownPartition,
		partition.ErrUnknownProducer,
	} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// answered takes a batch's answer. One that cannot be repeated aborts the transaction.
func (c *transactor) answered(t *transaction, b *transactional, attempt int, err error) {
	switch {
	case c.t != t || t.ending || b.acked || b.attempt != attempt && err != nil:
	case err == nil:
		b.acked = true
	case errors.Is(err, errAbort):
		t.ending = true
	default:
		b.waits = c.x.w.now + c.x.w.between(10, 100)
	}
}

// end asks the coordinator to end the transaction.
func (c *transactor) end() {
	t := c.t
	req := kmsg.NewPtrEndTxnRequest()
	req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = 4, c.name(), c.id, c.epoch, t.commit
	if c.v2 {
		req.Version = 5
	}
	c.ask(req, func(r kmsg.Response) {
		resp := r.(*kmsg.EndTxnResponse)
		if c.failed(resp.ErrorCode) {
			return
		}
		if c.t = nil; t.commit {
			t.told = true
			c.commits++
			c.x.counts.Committed++
		} else {
			c.x.counts.Aborted++
		}
		if c.v2 {
			c.raised(resp.ProducerID, resp.ProducerEpoch)
			return
		}
		for _, b := range t.batches {
			c.anew = c.anew || !b.acked // nobody knows which sequence comes next
		}
		if c.x.w.chance(0.05) { // it has heard of transactions v2, and changes over as Java's does
			c.v2, c.anew = true, true
		}
	})
}
