package sim

import (
	"time"

	"thermocline/ingest/insync"
	"thermocline/ingest/insync/witness"
	"thermocline/metadata"
	"thermocline/wal"
	"thermocline/wal/shard"
)

const (
	// askDeadline is how long a start waits for its peers, and witnessPoll the pause between looks at the replicas.
	askDeadline = 150 * milli
	witnessPoll = 100 * milli
	// witnessSpeed is how much faster a witness.Machine's time runs, since runs are short.
	witnessSpeed = 5
	// endsPromised is the manual's 10 s, less one poll.
	endsPromised = 10*second/witnessSpeed - witnessPoll
)

// nodeWitness drives the real witness.Machine for one life of a node, as witness.Witness does for a broker.
type nodeWitness struct {
	n       *node
	gen     int
	machine *witness.Machine
	// token is that of the clean stop before this life, or 0.
	token uint64
	// stored is what it has read from the store; nil before.
	stored *witness.Reading
	// heard tells which nodes have spoken to it.
	heard [nodes]bool
}

// progressObject is what a node has told the store.
type progressObject struct {
	committed map[metadata.ShardID]shard.Position
	token     uint64
}

func rowID(s int) metadata.ShardID { return metadata.ShardID(shardID(s)) }

func (b *rollbacks) newWitness(n *node, logs map[wal.ShardID]*wal.RecoveredShard) *nodeWitness {
	layout := func(id metadata.ShardID) (replicas []metadata.ReplicaID, strict bool) {
		for _, r := range b.w.placed[shardAt(uint32(id))].row().Replicas {
			replicas = append(replicas, r.ID)
		}
		return replicas, b.w.o.Rollbacks.Strict
	}

	dir := &b.directories[n.index]
	machine := witness.NewMachine(metadata.ReplicaID(n.id()), logs, dir.copied, layout)
	machine.Bugs = b.w.o.Rollbacks.Bugs
	n.witness = &nodeWitness{n: n, gen: n.gen, machine: machine, token: dir.token}

	return n.witness
}

// firstStart is that of a node without logs, which has nothing to ask.
func (b *rollbacks) firstStart(n *node) {
	if b != nil {
		b.newWitness(n, nil).run()
	}
}

// start asks the store and the peers, and then starts the replicas.
func (b *rollbacks) start(n *node) {
	logs := map[wal.ShardID]*wal.RecoveredShard{}
	for s, r := range n.reps {
		if !r.durable.blank() {
			logs[wal.ShardID(rowID(s))] = r.durable.recovered()
		}
	}

	v := b.newWitness(n, logs)
	v.readStore()
	v.askPeers()

	b.w.after(askDeadline, func() {
		if v.alive() {
			b.directories[n.index].token = 0
			b.judgeStart(v)
			n.startFromDisk()
			v.run()
		}
	})
}

func (v *nodeWitness) alive() bool { return v.n.gen == v.gen && v.n.witness == v }

func (v *nodeWitness) startReplica(r *replica) {
	if v == nil {
		return
	}

	require := r.core.RequireAtStart
	if v.n.w.o.Rollbacks.VoteAgain {
		require = r.core.Require
	}
	r.core.SetDoubt(v.machine.Doubt(rowID(r.shard)))
	require(v.machine.Committed(rowID(r.shard))...)
}

func (v *nodeWitness) readStore() {
	w, b := v.n.w, v.n.w.rollbacks
	if b.storeAway() {
		return
	}

	own := b.progress[v.n.index]
	v.stored = &witness.Reading{
		Committed: map[metadata.ShardID][]shard.Position{}, Records: map[metadata.ShardID]insync.Record{},
		Own: own.committed, Clean: v.token != 0 && v.token == own.token,
	}
	for s := range shards {
		known := []shard.Position{b.uploaded[s]}
		for _, object := range b.progress {
			known = append(known, object.committed[rowID(s)])
		}
		v.stored.Committed[rowID(s)] = known

		if w.inSync != nil {
			v.stored.Records[rowID(s)] = w.inSync.inForce[s]
		}
	}
	v.machine.HearStore(*v.stored)
}

// writeProgress never takes back what the object says.
func (v *nodeWitness) writeProgress(token uint64) {
	object := &v.n.w.rollbacks.progress[v.n.index]
	now := v.poll().Committed
	for id, was := range object.committed {
		if was.Index > now[id].Index {
			now[id] = was
		}
	}
	*object = progressObject{committed: now, token: token}
}

func (v *nodeWitness) askPeers() {
	for _, peer := range v.n.w.nodes {
		if peer != v.n {
			v.tell(peer, func(asked *nodeWitness) { asked.tell(v.n, nil) })
		}
	}
}

// tell sends a report over the network, and calls arrived, if that is not nil, with the witness that gets it.
func (v *nodeWitness) tell(peer *node, arrived func(*nodeWitness)) {
	w, from, report := v.n.w, v.n.id(), v.poll()
	if w.net.cut[v.n.index][peer.index] || w.chance(w.plan.loss) {
		return
	}

	delay := w.between(0, 2)
	if w.chance(w.plan.slowMsg) {
		delay += w.between(5, 400)
	}

	// A connection ends with either of its processes.
	to := peer.witness
	w.after(delay, func() {
		if !to.alive() || !v.alive() {
			return
		}

		w.log("witness", uint64(v.n.index), uint64(peer.index), b2u(report.Copied))
		to.heard[v.n.index] = true
		to.machine.HearPeer(metadata.ReplicaID(from), report)
		if arrived != nil {
			arrived(to)
		}
	})
}

// poll tells the replicas what the machine has decided, and the machine how they stand.
func (v *nodeWitness) poll() witness.Report {
	for s, r := range v.n.reps {
		if !v.n.up {
			break
		}

		end := r.core.SetDoubt(v.machine.Doubt(rowID(s)))
		r.core.Require(v.machine.Committed(rowID(s))...)
		v.machine.Observe(rowID(s), witness.Observation{Committed: r.core.Committed(), End: end, Term: r.core.Leadership().Term, CaughtUp: r.core.CaughtUp()})
		v.n.w.drain(r)
	}
	return v.machine.Report()
}

func (v *nodeWitness) run() {
	w, b := v.n.w, v.n.w.rollbacks
	w.after(witnessPoll, func() {
		if !v.alive() {
			return
		}

		v.machine.Tick(time.Duration(witnessPoll*witnessSpeed) * time.Millisecond)
		b.directories[v.n.index].copied = v.poll().Copied
		if v.machine.Abstains() {
			v.askPeers()
		}

		switch {
		case v.stored == nil:
			v.readStore()
		case !b.storeAway() && !b.frozen && w.rng.IntN(b.pollsPerWrite) == 0:
			v.writeProgress(0)
		}
		v.run()
	})
}
