package sim

import (
	"bytes"
	"fmt"
	"strings"
)

// liveness ends the faults and demands progress: every producer gets its
// batches and a new one acknowledged, every replica comes to the same state,
// and everything that was acknowledged can be read on each.
func (w *world) liveness() {
	w.calm = true
	w.net.cut = [nodes][nodes]bool{}
	w.log("calm")
	for _, n := range w.nodes {
		n.slow, n.failIn = false, 0
		if n.up && n.log.Err() != nil {
			n.crash(false)
		}
		if !n.up {
			n.gen++
			n.restart()
		}
		n.empty()
	}
	w.tierOn()
	acked := make([]int, len(w.clients))
	for i, c := range w.clients {
		acked[i] = c.acked
	}
	if w.transactions != nil {
		w.transactions.calm()
	}
	end := w.now + livenessMax
	progress := func() bool {
		for i, c := range w.clients {
			if c.idempotent && c.acked < acked[i]+3 {
				return false
			}
		}
		return w.transactions == nil || w.transactions.progress()
	}
	w.runUntil(func() bool { return progress() || w.now > end })
	if !progress() {
		w.violate("liveness", "no progress within %d s of calm: %s", livenessMax/second, w.stuck())
	}
	if w.o.Leases {
		w.inSync.leases.outage()
		end = w.now + livenessMax
	}
	if w.rollbacks != nil {
		w.rollbacks.finale()
		end = w.now + livenessMax
	}
	w.quiet = true
	if w.life != nil {
		w.life.finish()
		end = w.now + livenessMax
	}
	w.runUntil(func() bool { return w.converged() || w.now > end })
	if !w.converged() {
		w.violate("liveness", "replicas do not come together within %d s of calm: %s", livenessMax/second, w.stuck())
	}
	for _, n := range w.nodes {
		w.checkLeftOver(n)
		for _, r := range n.reps {
			w.checkCover(r, n.gen)
			w.checkHW(r.sm)
			w.model[r.shard].compareNow(r)
			w.model[r.shard].checkClean(r)
			for _, home := range w.moves.origins(r.shard) {
				w.model[home].checkSlot(r.set.Slot(plainSlot(home)), slotKept, fmt.Sprintf("node %d at the end", n.index))
			}
		}
	}
	w.checkAllAcked()
	if w.transactions != nil {
		w.transactions.finish()
	}
	w.checkScan()
}

// tierOn has the store back for good: a log that has filled up while it was away
// gets room again.
func (w *world) tierOn() {
	if w.quiet {
		return
	}
	if w.rollbacks == nil || !w.rollbacks.noUploads {
		w.sealSomething()
	}
	w.after(calmSeal, w.tierOn)
}

// calmSeal is the time between two seals once the faults have ended.
const calmSeal = 300

// converged: no producer waits, and every replica has applied everything and
// knows it to be acknowledged.
func (w *world) converged() bool {
	for _, c := range w.clients {
		if c.idempotent && len(c.window) > 0 {
			return false
		}
	}
	if w.transactions != nil && !w.transactions.settled() {
		return false
	}
	if w.plan.loseEvery > 0 && !w.whole() || !w.inSync.whole() || !w.moves.settled() {
		return false
	}
	for s := range shards {
		for _, n := range w.nodes {
			r := n.reps[s]
			if !n.up || !w.rot.whole(n) || r.receiving || len(n.queue) > 0 || r.core.Applied() != w.model[s].last || r.core.Status().HW != w.model[s].last || len(r.pending) > 0 {
				return false
			}
		}
	}
	return w.shares.settled()
}

// stuck describes where everybody is.
func (w *world) stuck() string {
	var b strings.Builder
	for s := range shards {
		p := &w.placed[s]
		fmt.Fprintf(&b, "\nshard %d: committed %d, replicas %v, planned %v, lost %d", s, w.model[s].last, p.conf, p.row().Replacing, len(p.ghosts))
		for _, n := range w.nodes {
			if !n.up {
				fmt.Fprintf(&b, "\n  node %d is down", n.index)
				continue
			}
			st := n.reps[s].core.Status()
			open, _ := n.reps[s].core.Intake()
			fmt.Fprintf(&b, "\n  node %d: %s term %d ready %v applied %d commit %d hw %d log %d..%d snapshot %d accepting %v draining %v queue %d %s %+v",
				n.index, st.Role, st.Term, st.Ready, st.Applied, st.Commit, st.HW, st.FirstIndex, st.LastIndex, st.SnapshotIndex,
				open, st.Draining, len(n.reps[s].pending), fmt.Sprint(st.Failed, " leader ", st.Leader, " voters ", st.Voters, " damaged ", w.rot.damaged(n.reps[s])), st.Peers)
		}
	}
	for i, c := range w.clients {
		fmt.Fprintf(&b, "\nclient %d: shard %d pid %d acked %d window %d", i, c.shard, c.pid, c.acked, len(c.window))
	}
	if w.transactions != nil {
		w.transactions.stuck(&b)
	}
	w.moves.stuck(&b)
	return b.String()
}

// compareNow compares whole states at the end.
func (mo *model) compareNow(r *replica) {
	var buf bytes.Buffer
	if err := r.set.Image().Encode(&buf); err != nil {
		mo.w.violate("state-agrees", "shard %d: encode: %v", mo.shard, err)
	}
	h := stateHash(buf.Bytes())
	if was, ok := mo.images[mo.last]; ok && was != h {
		mo.w.violate("state-agrees", "shard %d index %d: node %d has another state", mo.shard, mo.last, r.node.index)
	}
	mo.images[mo.last] = h
}
