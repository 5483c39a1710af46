package sim

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/partition"
	"thermocline/ingest/txn"
)

// transactions is what runs with Options.Transactions have beside: the real
// coordinators of transactions and of groups in slots of each shard, markers on their way to
// all partitions, and producers that begin, end, time out and fence each other (transactor.go).
// What they wrote is read as consumers of committed records do (committed.go, offsets.go).
type transactions struct {
	w      *world
	slots  [nodes][shards]map[uint32]*coordinator
	inputs []*input // by transactional id
	ids    int64    // ids of producers and batches that were given out

	living  []*transactor // the newest of each transactional id
	made    int           // transactors, ever
	begun   map[string]int
	of      map[uint64]*transaction // by batch
	markers map[name]*marked
	all     []*transaction
	counts  TransactionCounts
}

// TransactionCounts tells what happened to transactions.
type TransactionCounts struct {
	Committed, Aborted, Fenced, Loads, Markers, Repeated, Reads, Skipped int
	// Offsets of groups were read; Unstable ones were refused.
	Offsets, Unstable int
}

// Add sums counts up.
func (c *TransactionCounts) Add(o TransactionCounts) {
	c.Committed += o.Committed
	c.Aborted += o.Aborted
	c.Fenced += o.Fenced
	c.Loads += o.Loads
	c.Markers += o.Markers
	c.Repeated += o.Repeated
	c.Reads += o.Reads
	c.Skipped += o.Skipped
	c.Offsets += o.Offsets
	c.Unstable += o.Unstable
}

const (
	transactionalIDs   = 4
	transactionTimeout = 1500 * milli
)

func (w *world) startTransactions() {
	x := &transactions{w: w, ids: 1000, begun: map[string]int{}, of: map[uint64]*transaction{}, markers: map[name]*marked{}}
	w.transactions = x
	for i, n := range w.nodes {
		for s := range shards {
			x.slots[i][s] = map[uint32]*coordinator{}
			for _, home := range w.moves.origins(s) {
				for _, slot := range []uint32{txnSlot(home), groupSlot(home)} {
					x.slots[i][s][slot] = &coordinator{x: x, r: n.reps[s], slot: slot}
					w.after(w.between(500, 1000), x.slots[i][s][slot].look)
				}
			}
		}
	}
	for i := range transactionalIDs {
		x.living, x.inputs = append(x.living, nil), append(x.inputs, newInput(x, i))
		w.after(second, x.inputs[i].fetch)
		x.succeed(i)
	}
	w.repeat(900, x.disturb)
}

// mark has a partition end a transaction.
func (x *transactions) mark(e txn.End, p txn.Partition, done func(ended bool)) {
	k := partition.Key{Topic: p.Topic, Partition: p.Partition}
	x.w.command(x.w.moves.route(k), &partition.EndTransaction{
		Key: k, ProducerID: e.ProducerID, Epoch: e.Epoch, Number: e.Number, Commit: e.Commit,
		CoordinatorEpoch: e.CoordinatorEpoch, Partitions: uint32(len(e.Partitions)), Groups: uint32(len(e.Groups)),
	}, func(_ any, err error) {
		x.counts.Markers++
		if err != nil && !expected(err) && !errors.Is(err, partition.ErrUnknownPartition) {
			x.w.violate("outcome-expected", "shard %d %v: end of transaction %d of producer %d: %v", shardOf(k), p.Partition, e.Number, e.ProducerID, err)
		}
		done(err == nil)
	})
}

// shardOf is the shard in which a partition is made.
func shardOf(k partition.Key) int { return int(k.Topic[0]) - 1 }

// newID gives out an id that nobody has.
func (x *transactions) newID() int64 {
	x.ids++
	return x.ids
}

// coordinator finds who coordinates a slot, as a client would; the call may reach
// one that does not any more.
func (x *transactions) coordinator(slot uint32, then func(*coordinator)) {
	r := x.w.leaderOf(x.w.moves.routeSlot(slot))
	if r == nil {
		return
	}
	x.w.after(x.w.between(0, 4), func() {
		if r.node.up {
			then(x.slots[r.node.index][r.shard][slot])
		}
	})
}

// request sends a producer's request to the coordinator. done hears the answer, unless it
// got lost.
func (x *transactions) request(slot uint32, req kmsg.Request, done func(kmsg.Response)) {
	x.coordinator(slot, func(t *coordinator) {
		t.handle(txn.Call{Request: req, NewID: x.newID(), Reply: func(resp kmsg.Response) {
			if !x.w.chance(x.w.plan.replyLost) {
				x.w.after(x.w.between(1, 4), func() { done(resp) })
			}
		}})
	})
}

// join asks the coordinator which transaction a producer is in, as the leaders of
// partitions do: again while the coordinator moves.
func (x *transactions) join(slot uint32, j txn.Join, done func(txn.Joined)) {
	answered, end := false, x.w.now+requestTimeout
	var ask func()
	ask = func() {
		if answered || x.w.now > end {
			return
		}
		x.w.after(x.w.between(100, 300), ask)
		x.coordinator(slot, func(t *coordinator) {
			t.handle(txn.Call{Join: &j, Joined: func(out txn.Joined) {
				x.w.after(x.w.between(1, 4), func() {
					if !answered && !movesOn(out.Err) {
						answered = true
						done(out)
					}
				})
			}})
		})
	}
	ask()
}

// movesOn: the coordinator is to be asked again.
func movesOn(err *kerr.Error) bool {
	switch err {
	case kerr.NotCoordinator, kerr.CoordinatorLoadInProgress, kerr.CoordinatorNotAvailable, kerr.ConcurrentTransactions:
		return true
	}
	return false
}

// disturb is what happens to producers: another one begins with the same id, or one is
// stopped for longer than its transaction may take.
func (x *transactions) disturb() {
	i := x.w.rng.IntN(transactionalIDs)
	if x.w.rng.IntN(2) == 0 {
		x.succeed(i)
		return
	}
	x.living[i].paused = x.w.now + x.w.between(200, 2*transactionTimeout)
}

// succeed begins another producer with a transactional id; the one before does not know.
func (x *transactions) succeed(i int) {
	x.made++
	c := newTransactor(x, i, x.made)
	x.living[i] = c
	x.w.after(x.w.between(1, 300), c.work)
}
