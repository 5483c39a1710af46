package sim

import (
	"fmt"
	"slices"
	"strings"

	"thermocline/ingest/partition"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// written is what a producer wrote to a partition in one transaction, as the partition's
// log has it: from its first batch to the marker.
type written struct {
	of     *transaction
	marker int64 // its offset; -1: none yet
	commit bool
}

// name names a transaction for ever.
type name struct {
	producer int64
	number   uint64
}

// marked is what markers say of a transaction, and in which partitions they are.
type marked struct {
	commit     bool
	partitions uint32
	in         map[partition.Key]bool
}

// learnMarker takes a committed marker: each partition that took part has one, and all
// say the same.
func (x *transactions) learnMarker(k partition.Key, l *partLog, b *modelBatch) {
	m, err := partition.ReadMarker(b.bytes)
	if err != nil {
		x.w.violate("one-marker-each", "%v offset %d: %v", k.Partition, b.first, err)
	}
	n := name{m.ProducerID, m.Number}
	of := x.markers[n]
	if of == nil {
		of = &marked{m.Commit, m.Partitions, map[partition.Key]bool{}}
		x.markers[n] = of
	}
	switch {
	case of.in[k]:
		x.w.violate("one-marker-each", "shard %d %v offset %d: transaction %+v ends a second time", shardOf(k), k.Partition, b.first, n)
	case of.commit != m.Commit:
		x.w.violate("all-or-nothing", "transaction %+v is committed in one partition and aborted in another", n)
	}
	of.in[k] = true
	if open := l.open[m.ProducerID]; open != nil {
		open.marker, open.commit = b.first, m.Commit
		delete(l.open, m.ProducerID)
		x.decided(open)
	}
}

// learnBatch takes a committed batch that belongs to a transaction.
func (x *transactions) learnBatch(l *partLog, b *modelBatch, raw batch.Batch) {
	id := raw.ProducerID()
	t := x.of[b.id]
	if l.open == nil {
		l.open = map[int64]*written{}
	}
	if l.open[id] == nil {
		l.open[id] = &written{of: t, marker: -1}
	}
	b.in = l.open[id]
	if b.in.of != t {
		x.w.violate("transactions-apart", "batch %d of producer %d is in another one's transaction", b.id, id)
	}
	for i, own := range t.batches {
		if own.id == b.id {
			if slices.ContainsFunc(t.batches[:i], func(o *transactional) bool { return o.key == own.key && o.found == 0 }) {
				x.w.violate("written-in-order", "batch %d of producer %d has overtaken another one", b.id, id)
			}
			if own.found++; own.found > 1 {
				x.w.violate("written-once", "batch %d of producer %d is in the log twice", b.id, id)
			}
		}
	}
}

// decided: a transaction has ended in a partition or a group.
func (x *transactions) decided(in *written) {
	t, f := in.of, abortedFate
	if in.commit {
		f = committedFate
	}
	switch {
	case t.fate != undecided && t.fate != f:
		x.w.violate("all-or-nothing", "a transaction of producer %d is committed in one place and aborted in another", t.by.n)
	case in.commit && !t.commit:
		x.w.violate("commit-is-asked-for", "a transaction of producer %d is committed, which nobody asked for", t.by.n)
	case in.commit && t.late:
		x.w.violate("fenced-stays-out", "a transaction of producer %d is committed, and another one had begun with its id", t.by.n)
	}
	t.fate = f
}

// stored is what a segment knows about a partition's transactions.
type storedTransactions struct {
	aborted []format.AbortedTransaction
	open    []format.OpenTransaction
}

// readCommitted reads some of a partition through a replica as a consumer does that wants
// committed records only, and compares with the log.
func (x *transactions) readCommitted(r *replica, k partition.Key, v *partition.View) {
	w, l := x.w, x.w.model[r.shard].logs[k]
	if v.LSO > v.HW || v.LSO < v.LogStart && v.LSO < v.HW {
		w.violate("view-consistent", "node %d shard %d %v: start %d, last stable offset %d, high watermark %d", r.node.index, r.shard, k.Partition, v.LogStart, v.LSO, v.HW)
	}
	if v.LSO <= v.LogStart {
		return
	}
	from := v.LogStart + w.rng.Int64N(v.LSO-v.LogStart)
	to := from + 1 + w.rng.Int64N(v.LSO-from)
	aborted, ok := x.aborted(r, k, v, from, to)
	if !ok {
		return
	}
	x.counts.Reads++
	slices.SortStableFunc(aborted, func(a, b format.AbortedTransaction) int { return int(a.FirstOffset - b.FirstOffset) })
	skip := map[int64]bool{}
	for i := range l.batches {
		b := &l.batches[i]
		if b.last < from || b.first >= to {
			continue
		}
		for len(aborted) > 0 && aborted[0].FirstOffset <= b.last {
			skip[aborted[0].ProducerID] = true
			aborted = aborted[1:]
		}
		raw := batch.Batch(b.bytes)
		if raw.IsControl() {
			if m, _ := partition.ReadMarker(raw); !m.Commit {
				delete(skip, m.ProducerID)
			}
			continue
		}
		shown := !raw.IsTransactional() || !skip[raw.ProducerID()]
		switch {
		case b.in == nil && shown, b.in != nil && b.in.marker >= 0 && b.in.marker < v.HW && b.in.commit == shown:
			if !shown {
				x.counts.Skipped++
			}
		case b.in != nil && (b.in.marker < 0 || b.in.marker >= v.HW):
			w.violate("stable-is-decided", "node %d shard %d %v: offset %d is below the last stable one, %d, and its transaction is open (marker %d, high watermark %d)",
				r.node.index, r.shard, k.Partition, b.first, v.LSO, b.in.marker, v.HW)
		default:
			w.violate("committed-only", "node %d shard %d %v: who reads committed records of %d to %d is shown offset %d: %v; it is committed: %v",
				r.node.index, r.shard, k.Partition, from, to, b.first, shown, !shown)
		}
	}
}

// aborted finds the aborted transactions that have records in [from, to): in the segments
// that hold these, in later ones as long as a transaction was open at the end of the last,
// and in what the replica knows.
func (x *transactions) aborted(r *replica, k partition.Key, v *partition.View, from, to int64) ([]format.AbortedTransaction, bool) {
	out, open := v.Aborted(from, to), false
	for _, s := range x.w.segments(r, v) {
		o := x.w.store.objects[s.key]
		if o == nil {
			return nil, false // readCold says whether it may be
		}
		batches := o.parts[k]
		if o.refs[k] != s.ref || len(batches) == 0 || batches[len(batches)-1].LastOffset() < from {
			continue
		}
		if batches[0].BaseOffset() >= to && !open {
			return out, true
		}
		part := o.transactions[k]
		for _, a := range part.aborted {
			if a.FirstOffset < to && a.LastOffset >= from {
				out = append(out, a)
			}
		}
		open = slices.ContainsFunc(part.open, func(o format.OpenTransaction) bool { return o.FirstOffset < to })
	}
	return out, true
}

// progress: each transactional id has had transactions committed since.
func (x *transactions) progress() bool {
	return !slices.ContainsFunc(x.living, func(c *transactor) bool { return c.commits < 2 })
}

// calm has producers count from here on.
func (x *transactions) calm() {
	for _, c := range x.living {
		c.commits, c.paused = 0, 0
	}
}

// settled: nothing is under way, and everyone who took part in a transaction knows how it
// ended.
func (x *transactions) settled() bool {
	for _, c := range x.living {
		if c.t != nil || c.gone || !x.inputs[c.index].settled() {
			return false
		}
	}
	for _, m := range x.markers {
		if len(m.in) < int(m.partitions) {
			return false
		}
	}
	for s := range shards {
		for _, k := range x.w.keys[s] {
			if l := x.w.model[s].logs[k]; l != nil && len(l.open) > 0 {
				return false
			}
		}
	}
	return true
}

// finish looks at the end: what producers were told is so, in all partitions, and nothing
// holds readers up.
func (x *transactions) finish() {
	w := x.w
	for n, m := range x.markers {
		if len(m.in) != int(m.partitions) {
			w.violate("one-marker-each", "transaction %+v has markers in %d partitions, and %d took part", n, len(m.in), m.partitions)
		}
	}
	for _, t := range x.all {
		if t.told && t.fate == abortedFate {
			w.violate("told-is-committed", "a transaction of producer %d is aborted, which was told that it is committed", t.by.n)
		}
		for _, b := range t.batches {
			if (t.told || t.fate == committedFate) && b.found != 1 {
				w.violate("told-is-committed", "a transaction of producer %d is committed, and its batch %d is %d times in the log", t.by.n, b.id, b.found)
			}
		}
	}
	for _, n := range w.nodes {
		for _, r := range n.reps {
			for _, k := range w.keys[r.shard] {
				if v, ok := r.set.View(k); ok && v.LSO != v.HW {
					w.violate("nothing-hangs", "node %d shard %d %v: the last stable offset is %d, the high watermark %d, and nobody writes", n.index, r.shard, k.Partition, v.LSO, v.HW)
				}
			}
		}
	}
}

// stuck describes where producers of transactions are.
func (x *transactions) stuck(b *strings.Builder) {
	for _, c := range x.living {
		fmt.Fprintf(b, "\n%s, producer %d: id %d epoch %d, v2 %v, commits %d, waits %d ms, gone %v", c.name(), c.n, c.id, c.epoch, c.v2, c.commits, c.waits-x.w.now, c.gone)
		in := x.inputs[c.index]
		fmt.Fprintf(b, "\n  %s: stable at %d of %d, pending %v", in.name, in.stable, in.newest(), in.pending)
		if t := c.t; t != nil {
			fmt.Fprintf(b, "\n  transaction: joined %v ending %v commit %v fate %d", t.joined, t.ending, t.commit, t.fate)
			for _, p := range t.batches {
				fmt.Fprintf(b, "\n    batch %d to %d/%d, acked %v, attempts %d, found %d", p.id&0xffffffff, shardOf(p.key), p.key.Partition, p.acked, p.attempt, p.found)
			}
		}
	}
}
