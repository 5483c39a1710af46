package sim

import (
	"math"
	"slices"

	"thermocline/ingest/insync/witness"
	"thermocline/wal/shard"
	"thermocline/wal/vfs"
)

// rollbackDowntime is longer than any message is under way, as a machine's start is.
const rollbackDowntime = 1500 * milli

// RollbackOptions say more of a run with Options.Rollback.
type RollbackOptions struct {
	// Strict is ack.policy strict, and needs Options.InSync.
	Strict bool
	Bugs   witness.Bugs
	// VoteAgain is the mistake of a start that does not tell a replica which terms others have seen begin.
	VoteAgain bool
	// scene ends the run (scenes.go); nil: one is drawn.
	scene scene
}

// rollbacks are the part of a run with Options.Rollback. Disks are copied while their nodes run,
// and put back later: one, or two if the third has all that is committed. Disks are lost in between.
// All checkers apply as ever, but that a log which was rolled back counts for what it once had.
type rollbacks struct {
	w           *world
	copies      [nodes]*diskCopy
	directories [nodes]directory
	// rolledBack are the replicas that ever were, and pending the nodes that have yet to catch up.
	rolledBack []shard.ReplicaID
	pending    []*node
	// marked tells that the pending nodes know their directories to be copies.
	marked bool

	// progress and uploaded are what the store has. A node writes once in pollsPerWrite, on average.
	progress      [nodes]progressObject
	uploaded      [shards]shard.Position
	pollsPerWrite int
	awayUntil     int64
	// frozen holds those writes back for the length of a scene, and noUploads the segments.
	frozen, noUploads bool

	acknowledged [shards]uint64
	elected      map[election]bool
	// known is the most that a rolled-back log has known of each shard.
	known [shards]shard.Position
	// promisedUntil is when the manual ceases to promise that the pending nodes lose nothing.
	promisedUntil [shards]int64
	counts        RollbackCounts
}

// RollbackCounts tells how often one disk was put back, and how often two were.
type RollbackCounts struct{ One, Two int }

// directory is what a node's disk knows of its own past.
type directory struct {
	copied bool
	token  uint64
}

type diskCopy struct {
	mem       *vfs.Mem
	durable   [shards]durable
	directory directory
}

func newRollbacks(w *world) *rollbacks {
	b := &rollbacks{w: w, elected: map[election]bool{}, pollsPerWrite: 1 + w.rng.IntN(20)}
	b.begin(false)
	if w.o.Rollbacks.Strict {
		w.plan.loseEvery = 0 // After a crash, that policy would wait for the lost disk, or for `thermocline shard recover`.
	}

	w.repeat(400, b.copyDisk)
	w.repeat(700, b.rollBack)
	w.repeat(3000, func() { b.awayUntil = w.now + w.between(0, 1500) })
	w.repeat(4000, func() { b.stopCleanly(w.nodes[w.rng.IntN(nodes)]) })
	return b
}

func (b *rollbacks) storeAway() bool { return !b.w.calm && b.w.now < b.awayUntil }

// stopCleanly leaves a token in the directory and in the store, if a broker would.
func (b *rollbacks) stopCleanly(n *node) {
	if v := n.witness; n.up && v.machine.Settled() && v.stored != nil && !b.storeAway() {
		b.directories[n.index].token = b.w.seq
		v.writeProgress(b.w.seq)
	}
	n.crash(false)
}

// loseDisk drops what belonged to a node's former replica.
func (b *rollbacks) loseDisk(n *node) {
	if b != nil {
		b.copies[n.index], b.directories[n.index] = nil, directory{}
	}
}

func (b *rollbacks) copyDisk() {
	n := b.w.nodes[b.w.rng.IntN(nodes)]
	if b.copies[n.index] != nil && b.w.rng.IntN(3) > 0 {
		return
	}
	b.copy(n)
}

func (b *rollbacks) copy(n *node) {
	c := &diskCopy{mem: n.mem.Crash(b.w.rng.Uint64()), directory: b.directories[n.index]}
	for s, r := range n.reps {
		c.durable[s].reset(r.durable.recovered())
	}
	b.copies[n.index] = c
}

// complete tells whether a node's disk has all that anybody knows to be committed.
func (b *rollbacks) complete(n *node) bool {
	return !slices.ContainsFunc(n.reps[:], func(r *replica) bool { return !r.has(b.committed(r.shard).Index) })
}

// healed tells whether all that were rolled back have caught up.
func (b *rollbacks) healed() bool {
	if b == nil {
		return true
	}

	b.pending = slices.DeleteFunc(b.pending, func(n *node) bool { return n.up && !b.directories[n.index].copied && b.complete(n) })
	return len(b.pending) == 0
}

// allVote is false while a shard may lack a voter: then the one complete log may have no vote, and
// only `thermocline shard recover` would help.
func (b *rollbacks) allVote() bool {
	for _, n := range b.w.nodes {
		if slices.ContainsFunc(n.reps[:], func(r *replica) bool { return r.core == nil || len(r.core.ConfState().GetVoters()) < nodes }) {
			return false
		}
	}
	return true
}

func (b *rollbacks) rollBack() {
	w := b.w
	if !b.healed() || !w.whole() || !b.allVote() {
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

	b.begin(w.rng.IntN(3) == 0)
	if w.rng.IntN(3) == 0 {
		b.upload()
	}
	for _, i := range chosen {
		b.putBack(w.nodes[i])
	}
	if w.rng.IntN(2) == 0 { // the one that remembers is away when they return
		w.after(rollbackDowntime+w.between(-300, 300), func() {
			if !w.calm {
				b.stop(w.nodes[order[2]], rollbackDowntime*w.between(1, 3))
			}
		})
	}
}

// begin prepares for the next rollback.
func (b *rollbacks) begin(marked bool) {
	b.marked = marked
	for s := range shards {
		b.promisedUntil[s] = math.MaxInt64
	}
}

// upload brings the store up to date.
func (b *rollbacks) upload() {
	for s := range shards {
		b.uploaded[s] = b.committed(s)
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
	b.directories[n.index] = directory{copied: b.marked || c.directory.copied, token: c.directory.token}
	b.rolledBack, b.pending = append(b.rolledBack, n.id()), append(b.pending, n)

	for s, r := range n.reps {
		b.known[s] = b.committed(s)
		b.w.placed[s].forgotten = append(b.w.placed[s].forgotten, new(r.durable))
		r.durable.reset(c.durable[s].recovered())
	}
}

// committed is the truth about how far a shard has come.
func (b *rollbacks) committed(s int) shard.Position {
	mo, sum := b.w.model[s], b.known[s]
	sum.Index, sum.Term = max(sum.Index, mo.last, b.acknowledged[s]), max(sum.Term, mo.entries[mo.last].term)

	for _, n := range b.w.nodes {
		if core := n.reps[s].core; core != nil {
			p := core.Committed()
			sum.Index, sum.Term, sum.Election = max(sum.Index, p.Index), max(sum.Term, p.Term), max(sum.Election, p.Election)
		}
	}
	return sum
}

// excuses tells a replica that may lack what it has acknowledged.
func (b *rollbacks) excuses(id shard.ReplicaID) bool {
	return b != nil && slices.Contains(b.rolledBack, id)
}
