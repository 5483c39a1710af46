package sim

import (
	"math"
	"time"

	"thermocline/ingest/insync/lease"
	"thermocline/wal/shard"
)

const (
	// leaseLength is less than leaseTicks of the fastest clock.
	leaseLength = 400 * time.Millisecond
	leaseTicks  = 12
	// outageMax is the time in which a majority must serve again without the store.
	outageMax = 10 * second
)

// Credulous are mistakes of those who hold leases.
type Credulous struct {
	// SilenceIsDeath extends a lease although a peer has not responded.
	SilenceIsDeath bool
	// AcrossGaps extends a lease that has run out.
	AcrossGaps bool
}

// leases are the part of a run with Options.Leases: each node polls the others, by the real rules
// of package lease. A record must be right about a replica only while that one's lease holds.
type leases struct {
	w    *world
	held [shards]map[shard.ReplicaID]lease.Lease
}

func newLeases(w *world) *leases {
	l := &leases{w: w}
	for s := range shards {
		l.held[s] = map[shard.ReplicaID]lease.Lease{}
	}

	for i := range nodes {
		w.repeat(120, func() {
			for s := range shards {
				l.poll(w.nodes[i], s)
			}
		})
	}

	// Now and then two nodes crash together, and the third's lease is all that is left.
	w.repeat(5000, func() {
		left := w.rng.IntN(nodes)
		w.nodes[(left+1)%nodes].crash(false)
		w.nodes[(left+2)%nodes].crash(false)
	})
	return l
}

// expired tells whether a replica would not be proven complete now.
func (l *leases) expired(s int, id shard.ReplicaID) bool {
	return l != nil && !l.held[s][id].Holds(l.w.now, leaseLength)
}

func (l *leases) poll(n *node, s int) {
	w := l.w
	gen := n.gen
	self := n.id()
	p := lease.Poll{Start: w.now, Voters: nodes, Store: true}

	for _, peer := range w.nodes {
		w.after(w.between(0, 40), func() {
			switch {
			case peer != n && (w.net.cut[n.index][peer.index] || w.net.cut[peer.index][n.index] || w.chance(w.plan.loss)):
				p.Silent++
			case !peer.up:
				p.Refused++
			default:
				status := peer.reps[s].core.Status()
				p.Responses = append(p.Responses, lease.Response{Term: status.Term, Grant: lease.GrantOf(status.InSync, self)})
			}
		})
	}

	w.after(w.between(41, 80), func() {
		if n.up && n.gen == gen {
			p.End = w.now
			l.renew(s, self, p)
		}
	})
}

func (l *leases) renew(s int, id shard.ReplicaID, p lease.Poll) {
	w := l.w
	before := l.held[s][id]
	switch bugs := w.o.Credulous; {
	case bugs.SilenceIsDeath:
		p.Refused += p.Silent
		p.Silent = 0
	case bugs.AcrossGaps:
		before.Until = max(before.Until, p.End)
	}

	after := before.Next(p, leaseLength)
	l.held[s][id] = after
	if after.Lost && !before.Lost {
		w.inSync.counts.SeenLost++
	}
	w.inSync.check(s, 0)
}

// outage takes a node and the store away for good, and later restarts another node. Each time the
// two that are left must serve again. Then the first node and the store come back.
func (l *leases) outage() {
	w := l.w
	end := w.now + livenessMax
	w.runUntil(func() bool { return w.whole() && w.inSync.whole() || w.now > end })

	first := w.rng.IntN(nodes)
	gone := w.nodes[first]
	w.inSync.awayUntil = math.MaxInt64
	gone.crash(true)
	gone.gen++ // no restart

	demandProgress(w, &w.inSync.acknowledged, "without a node and the store")
	w.nodes[(first+1)%nodes].crash(true)
	demandProgress(w, &w.inSync.acknowledged, "after a restart without a node and the store")

	w.inSync.awayUntil = 0
	gone.restart()
}

// demandProgress runs until each shard has acknowledged something new.
func demandProgress(w *world, acknowledged *[shards]uint64, when string) {
	before := *acknowledged
	ends := [shards]uint64{}
	for s := range shards {
		ends[s] = max(before[s], w.model[s].last)
	}

	progress := func() bool {
		for s := range shards {
			if acknowledged[s] <= ends[s] {
				return false
			}
		}
		return true
	}

	end := w.now + outageMax
	w.runUntil(func() bool { return progress() || w.now > end })
	if !progress() {
		w.violate("quorum-writes", "nothing is acknowledged within %d s %s: %s", outageMax/second, when, w.stuck())
	}
}
