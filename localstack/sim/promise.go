package sim

import (
	"slices"

	"thermocline/wal/shard"
)

// This file is the promise of docs/failures.md about rolled-back directories, as a checker. It goes by
// what has happened in the run, and asks no witness.Machine.

// acknowledge takes a high watermark that any replica has told.
func (b *rollbacks) acknowledge(s int, hw uint64) {
	if b != nil {
		b.acknowledged[s] = max(b.acknowledged[s], hw)
	}
}

// has tells whether a replica's disk has its shard's log up to an index.
func (r *replica) has(index uint64) bool {
	e, applied := r.node.w.model[r.shard].entries[index]
	if !applied {
		return r.durable.last() >= index
	}

	inLog, inSnapshot := r.durable.holds(index, e.term)
	return inLog || inSnapshot
}

// judgeStart notes if a node that was rolled back starts in one of the ways that cannot be noticed.
func (b *rollbacks) judgeStart(v *nodeWitness) {
	w, n := b.w, v.n
	if !slices.Contains(b.pending, n) || b.marked {
		return
	}

	for s, r := range n.reps {
		need := b.acknowledged[s]
		if v.stored != nil {
			reaches := func(p shard.Position) bool { return p.Index >= need }
			wentBack := v.stored.Own[rowID(s)].Index > r.durable.last() && !r.durable.blank()
			setKnown := len(b.pending) == 1 && v.stored.Records[rowID(s)].Binding && !r.durable.blank()
			if slices.ContainsFunc(v.stored.Committed[rowID(s)], reaches) || setKnown && (w.o.Rollbacks.Strict || wentBack) {
				continue
			}
		}

		spoke := func(peer *node) bool {
			return v.heard[peer.index] && !slices.Contains(b.pending, peer) && peer.reps[s].has(need)
		}
		if slices.ContainsFunc(w.nodes[:], spoke) {
			b.promisedUntil[s] = min(b.promisedUntil[s], w.now+endsPromised)
		} else {
			b.promisedUntil[s] = 0
		}
	}
}

// election names one leadership. A node that was rolled back may win a term a second time.
type election struct {
	shard, node, gen int
	term             uint64
}

// checkElected demands that a new leader has all that was acknowledged. Where that is not promised, or
// it lacks only what nobody was told of, there are two histories from now on, and the run ends.
func (b *rollbacks) checkElected(r *replica, term uint64) {
	if b == nil {
		return
	}

	w, s := b.w, r.shard
	e := election{s, r.node.index, r.node.gen, term}
	_, taken := w.model[s].leaders[term]
	if b.elected[e] || term < w.model[s].entries[w.model[s].last].term {
		return // It is no news, or it is deposed already.
	}
	b.elected[e] = true

	lacksAcked := !r.has(b.acknowledged[s])
	lacksCommitted := !r.has(w.model[s].last)
	switch {
	case lacksAcked && w.now < b.promisedUntil[s]:
		w.violate("elected-has-acked", "shard %d: node %d leads term %d with a log to %d, and %d is acknowledged", s, r.node.index, term, r.durable.last(), b.acknowledged[s])
	case len(b.pending) == 0:
	case lacksAcked || lacksCommitted:
		w.violate(excused, "no witness could tell of the rollback")
	case taken && !b.toldOf(s, term):
		w.violate(excused, "no witness could tell of a forgotten vote")
	}
}

// toldOf tells whether each node that was rolled back has found a term in the store.
func (b *rollbacks) toldOf(s int, term uint64) bool {
	untold := func(n *node) bool {
		stored := n.witness.stored
		return stored == nil || !slices.ContainsFunc(stored.Committed[rowID(s)], func(p shard.Position) bool { return p.Election >= term })
	}
	return !slices.ContainsFunc(b.pending, untold)
}
