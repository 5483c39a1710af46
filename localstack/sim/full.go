package sim

import (
	"errors"
	"hash/crc32"

	"thermocline/wal"
)

// ballast is a shard of nobody's: its payloads fill a node's log.
const ballast = wal.ShardID(1000)

// fill leaves a node's log no room for payloads, down to the smallest: what the
// log then refuses, and what it takes all the same, is its own decision.
func (n *node) fill() {
	if !n.up || n.full || n.w.calm || n.log.Err() != nil {
		return
	}
	n.full = true
	n.w.log("fill", uint64(n.index))
	index := uint64(1)
	for size := n.w.plan.fileBytes / 8; size >= 64; {
		e := wal.Entry{Index: index, Term: 1, Payload: make([]byte, size)}
		e.PayloadCRC = crc32.Checksum(e.Payload, castagnoli)
		err := n.log.Commit([]*wal.Append{{Shard: ballast, Entries: []wal.Entry{e}}})
		switch {
		case err == nil:
			index++
		case errors.Is(err, wal.ErrFull):
			size /= 2
		default:
			if !n.syncFail {
				n.w.violate("log-serves", "node %d: filling the log: %v", n.index, err)
			}
			return
		}
	}
}

// empty gives the room back.
func (n *node) empty() {
	if !n.up || !n.full || n.log.Err() != nil {
		return
	}
	n.full, n.failedAt = false, n.w.now
	n.w.log("empty", uint64(n.index))
	if err := n.log.Commit([]*wal.Append{{Shard: ballast, Remove: true}}); err != nil && !n.syncFail {
		n.w.violate("log-serves", "node %d: emptying the log: %v", n.index, err)
	}
}

// chokeSomething cuts a leader off, so that it gets entries that nobody else has,
// and lets it come back to a stalled disk and a log that fills up, while the others
// hand leadership on in a shard that has little to do: what replaces its entries
// is on its way to the log together with what the next leader adds to that.
func (w *world) chokeSomething() {
	s := w.rng.IntN(shards)
	for i, n := range w.nodes {
		if !n.up || !n.reps[s].core.Leadership().Ready {
			continue
		}
		for j := range nodes {
			if j != i {
				w.net.cut[i][j], w.net.cut[j][i] = true, true
			}
		}
		w.counts.Choked++
		w.log("choke", uint64(i), uint64(s))
		w.after(w.between(100, 600), func() { w.idle[s] = true })
		w.after(900, func() { w.choke(s, n) })
		return
	}
}

func (w *world) choke(s int, n *node) {
	stall := w.between(200, 1500)
	n.stalled = w.now + stall
	w.healNetwork()
	w.after(w.between(0, stall), n.fill)
	for range w.rng.IntN(4) {
		to := w.nodes[(n.index+1+w.rng.IntN(nodes-1))%nodes]
		w.after(w.between(50, stall), func() { w.transfer(s, to) })
	}
	if w.rng.IntN(3) == 0 {
		w.after(stall+w.between(0, 100), func() {
			if !w.calm {
				n.crash(true)
			}
		})
	}
	w.after(stall+w.between(0, 1000), func() {
		n.empty()
		w.idle[s] = false
	})
}
