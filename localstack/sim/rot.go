package sim

import (
	"io"

	"thermocline/wal"
	"thermocline/wal/shard"
)

// Rot chooses runs in which bits rot on the disks of nodes that are down, and mistakes
// in dealing with that.
type Rot struct {
	On bool
	// LeadDamaged: a replica is not told that it lacks payloads, and stands for election.
	LeadDamaged bool
	// NoSubstitutes: only payloads are asked for, never a state.
	NoSubstitutes bool
}

// RotCounts tells what was damaged and repaired.
type RotCounts struct{ Headers, Payloads, Snapshots, Mended, Substitutes int }

// rot harms disks, and repairs them as package repair does. All three logs may be damaged
// at once, but one intact copy of what may be committed stays. Of shard s, node s may lose
// snapshots, and entries that nobody else has; of each entry one of the others is the keeper.
type rot struct {
	w      *world
	counts RotCounts
}

// harm is done before a node starts. It has been started and stopped in between: damage in
// a group that a power cut has left as the last cannot be told from a tear.
func (r *rot) harm(n *node) {
	w := r.w
	if !w.o.Rot.On || w.calm {
		return
	}
	recovered := n.open()
	err := n.log.Close()
	if err == nil {
		err = wal.Scan(n.mem, logDir, func(at wal.ScanRecord) error {
			switch head := at.Length - int64(at.PayloadLen); {
			case at.Kind == wal.ScanDamage:
			case at.PayloadLen > 0 && int(at.Shard) < shards && r.spares(n, at) && w.chance(0.3):
				r.counts.Payloads++
				r.flip(n, at.File, at.Offset+head, int64(at.PayloadLen))
			case w.chance(0.01):
				r.counts.Headers++
				r.flip(n, at.File, at.Offset, min(head, 48))
			}
			return nil
		})
	}
	if err != nil {
		w.violate("log-recovers", "node %d: %v", n.index, err)
	}
	if s := recovered[wal.ShardID(n.index)]; n.index < shards && s != nil && w.chance(0.4) {
		r.counts.Snapshots++
		r.flip(n, s.Snapshot.File, 0, 80)
	}
}

// spares tells whether the cluster can do without a node's copy of an entry.
func (r *rot) spares(n *node, at wal.ScanRecord) bool {
	holds := func(other *node) bool {
		inLog, trimmed := other.reps[at.Shard].durable.holds(at.Index, at.Term)
		return other != n && (inLog || trimmed)
	}
	s := uint64(at.Shard)
	keeper, third := r.w.nodes[(s+1+at.Index%2)%nodes], r.w.nodes[(s+2-at.Index%2)%nodes]
	return holds(keeper) || r.threeVoters() && n.index == int(s) && !holds(third)
}

// threeVoters tells runs in which no voter is taken out. It takes two others to outvote a
// replica whose last entry is damaged and was never sent.
func (r *rot) threeVoters() bool { return r.w.inSync != nil }

func (r *rot) flip(n *node, name string, off, span int64) {
	b, at := []byte{0}, off+r.w.rng.Int64N(span)
	f, err := n.mem.Open(logDir + "/" + name)
	if err == nil {
		defer f.Close()
		_, err = f.ReadAt(b, at)
	}
	if b[0] ^= 1 << r.w.rng.IntN(8); err == nil {
		_, err = f.WriteAtv([][]byte{b}, at)
	}
	if err != nil || f.Sync() != nil {
		r.w.violate("log-serves", "node %d: flipping a bit of %s: %v", n.index, name, err)
	}
}

// damaged is what a replica is told of its log.
func (r *rot) damaged(of *replica) uint64 {
	if !r.w.o.Rot.On || r.w.o.Rot.LeadDamaged {
		return 0
	}
	return wal.LastDamaged(of.node.log.Damaged(), wal.ShardID(of.shard))
}

// whole: nothing is left to repair.
func (r *rot) whole(n *node) bool { return !r.w.o.Rot.On || len(n.log.Damaged()) == 0 }

// repair asks one other node, now and then.
func (r *rot) repair(n *node) {
	w := r.w
	if !w.o.Rot.On || w.rng.IntN(4) > 0 {
		return
	}
	peer := w.nodes[(n.index+1+w.rng.IntN(nodes-1))%nodes]
	if !peer.up || w.net.cut[n.index][peer.index] || w.net.cut[peer.index][n.index] || n.log.Err() != nil || n.syncFail {
		return
	}
	for _, d := range n.log.Damaged() {
		payload, err := peer.log.ReadPayload(d.Shard, d.Index, d.Term, func(n int) []byte { return make([]byte, n) })
		if err == nil && n.log.Mend(d, payload) == nil {
			r.counts.Mended++
			w.log("mend", uint64(n.index), uint64(d.Shard), d.Index)
		}
	}
	for s, to := range n.reps {
		switch damaged := wal.LastDamaged(n.log.Damaged(), wal.ShardID(s)); {
		case (to.core.Applied() == 0 || damaged > to.core.Applied()) && !w.o.Rot.NoSubstitutes:
			r.substitute(peer.reps[s], to)
		case damaged > 0:
			to.core.RequestSnapshot()
		}
		w.drain(to)
	}
}

func (r *rot) substitute(from, to *replica) {
	from.core.RequestSnapshot() // for the next try
	r.w.drain(from)
	meta, state, err := shard.OpenSnapshot(from.node.fs, logDir, from.core.Status().SnapshotFile)
	if err != nil {
		return
	}
	defer state.Close()
	file, err := to.core.BeginReceive(meta.Index)
	if err == nil {
		err = shard.WriteSnapshot(to.node.fs, logDir, file, meta, func(w io.Writer) error {
			_, err := io.Copy(w, state)
			return err
		})
	}
	if err == nil && to.core.Substitute(file, meta) == nil {
		r.counts.Substitutes++
		r.w.log("substitute", uint64(to.node.index), uint64(to.shard), meta.Index)
	}
}
