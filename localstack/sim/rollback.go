package sim

import (
	"slices"

	"thermocline/wal/shard"
	"thermocline/wal/vfs"
)

// rollbackDowntime is longer than any message is under way, as a machine's start is.
const rollbackDowntime = 1500 * milli

// rollbacks are the part of a run with Options.Rollback. Disks are copied while their nodes run,
// and put back later: one, or two if the third has all that is committed. Every node that starts
// is told how far its shards have come, as by a progress object that is up to date. All checkers
// apply as ever, but that a log which was rolled back counts for what it once had.
type rollbacks struct {
	w      *world
	copies [nodes]*diskCopy
	// rolledBack are the replicas that ever were, and pending the nodes that have yet to catch up.
	rolledBack []shard.ReplicaID
	pending    []*node
	// seen is the most that a rolled-back log has known of each shard.
	seen   [shards][]shard.Position
	counts RollbackCounts
}

// RollbackCounts tells how often one disk was put back, and how often two were.
type RollbackCounts struct{ One, Two int }

type diskCopy struct {
	mem     *vfs.Mem
	durable [shards]durable
}

func newRollbacks(w *world) *rollbacks {
	b := &rollbacks{w: w}
	w.plan.loseEvery = 0 // a lost disk may be the one that remembers
	w.repeat(400, b.copyDisk)
	w.repeat(700, b.rollBack)
	return b
}

func (b *rollbacks) copyDisk() {
	n := b.w.nodes[b.w.rng.IntN(nodes)]
	if b.copies[n.index] != nil && b.w.rng.IntN(3) > 0 {
		return
	}
	c := &diskCopy{mem: n.mem.Crash(b.w.rng.Uint64())}
	for s, r := range n.reps {
		c.durable[s].reset(r.durable.recovered())
	}
	b.copies[n.index] = c
}

// complete tells whether a node's disk has all that anybody knows to be committed.
func (b *rollbacks) complete(n *node) bool {
	for s, r := range n.reps {
		log := shard.Remains{RecoveredShard: *r.durable.recovered()}
		index, term := log.End()
		if slices.ContainsFunc(b.committed(s), func(p shard.Position) bool { return index < p.Index || term < p.Term }) {
			return false
		}
	}
	return true
}

// allVote is false while a shard may lack a voter: then the one complete log may have no vote, and
// only `thermocline shard recover` would help.
func (b *rollbacks) allVote() bool {
	for _, n := range b.w.nodes {
		if slices.ContainsFunc(n.reps[:], func(r *replica) bool { return len(r.core.ConfState().GetVoters()) < nodes }) {
			return false
		}
	}
	return true
}

func (b *rollbacks) rollBack() {
	w := b.w
	b.pending = slices.DeleteFunc(b.pending, func(n *node) bool { return n.up && b.complete(n) })
	if len(b.pending) > 0 || !b.allVote() {
		return
	}
	order := w.rng.Perm(nodes)
	chosen, count := order[:1], &b.counts.One
	if w.rng.IntN(2) == 0 && b.complete(w.nodes[order[2]]) {
		chosen, count = order[:2], &b.counts.Two
	}
	if slices.ContainsFunc(chosen, func(i int) bool { return b.copies[i] == nil }) {
		return
	}
	*count++
	for s := range shards {
		b.seen[s] = b.committed(s)[:1]
	}
	for _, i := range chosen {
		b.putBack(w.nodes[i])
	}
	if w.rng.IntN(2) == 0 { // the one that remembers is away when they return
		w.after(rollbackDowntime-w.between(0, 300), func() {
			if !w.calm {
				b.stop(w.nodes[order[2]], rollbackDowntime)
			}
		})
	}
}

// stop crashes a node, which stays away for that long.
func (b *rollbacks) stop(n *node, downtime int64) {
	n.crash(true)
	n.gen++
	gen := n.gen
	b.w.after(downtime, func() {
		if n.gen == gen {
			n.restart()
		}
	})
}

func (b *rollbacks) putBack(n *node) {
	b.w.log("rollback", uint64(n.index))
	b.stop(n, rollbackDowntime)
	c := b.copies[n.index]
	n.mem = c.mem.Crash(0)
	b.rolledBack, b.pending = append(b.rolledBack, n.id()), append(b.pending, n)
	for s, r := range n.reps {
		forgotten := r.durable
		b.w.placed[s].ghosts[shard.ReplicaID(nodes+len(b.rolledBack))] = &forgotten
		r.durable.reset(c.durable[s].recovered())
	}
}

// committed is what a starting replica is told: first the sum of it all, then each replica's own word.
func (b *rollbacks) committed(s int) []shard.Position {
	if b == nil {
		return nil
	}
	mo := b.w.model[s]
	sum := shard.Position{Index: mo.last, Term: mo.entries[mo.last].term}
	list := slices.Clone(b.seen[s])
	for _, n := range b.w.nodes {
		if n != nil && n.reps[s] != nil && n.reps[s].core != nil {
			list = append(list, n.reps[s].core.Committed())
		}
	}
	for _, p := range list {
		sum.Index, sum.Term, sum.Election = max(sum.Index, p.Index), max(sum.Term, p.Term), max(sum.Election, p.Election)
	}
	return append([]shard.Position{sum}, list...)
}

// excuses tells a replica that may lack what it has acknowledged.
func (b *rollbacks) excuses(id shard.ReplicaID) bool {
	return b != nil && slices.Contains(b.rolledBack, id)
}
