package sim

import (
	"bytes"
	"context"
	"io"
	"slices"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal"
	"thermocline/wal/shard"
)

// Hasty are mistakes in the recovery from a survivor.
type Hasty struct {
	// WithoutProof rebuilds whatever the record in force says.
	WithoutProof bool
	// WithoutClaim reads the record, and fences nobody.
	WithoutClaim bool
	// IgnoreClaim: a leader takes its record for confirmed without a look for later ones.
	IgnoreClaim bool
	// CommittedOnly rebuilds from what the survivor knows to be committed.
	CommittedOnly bool
	// SameIncarnation goes on with the next term.
	SameIncarnation bool
}

// survivorSpan is how long the others go on.
const survivorSpan = 3 * second

// survivor is the end of a run with Options.Survivor. In the middle of all faults a node
// loses its power, and its shards are rebuilt from what its disk has kept. The other two
// are as bad as lost ones can be: they live on, and serve their clients. A shard that was
// proven complete must have all that they have acknowledged, before and since.
type survivor struct {
	w    *world
	node *node
}

func (v *survivor) run() {
	w, n := v.w, v.node
	n.crash(true)
	n.gen++ // it never takes part again
	logs := n.open()
	var rebuilt []int
	for s := range shards {
		if log := logs[wal.ShardID(s)]; log != nil && v.rebuild(s, log) {
			rebuilt = append(rebuilt, s)
		}
	}
	w.inSync.counts.Rebuilt += len(rebuilt)
	w.inSync.counts.Unproven += shards - len(rebuilt)
	end := w.now + survivorSpan
	w.runUntil(func() bool { return w.now >= end })
	n.mem = n.mem.Crash(w.rng.Uint64())
	logs = n.open()
	for _, s := range rebuilt {
		v.check(v.lead(s, logs[wal.ShardID(s)]))
	}
}

func (v *survivor) must(err error) {
	if err != nil {
		v.w.violate("survivor-serves", "node %d: %v", v.node.index, err)
	}
}

func (v *survivor) payloads(s int) func(index, term uint64) ([]byte, error) {
	return func(index, term uint64) ([]byte, error) {
		return v.node.log.ReadPayload(wal.ShardID(s), index, term, v.node.bufs.Get)
	}
}

// rebuild claims a shard, and rebuilds it if that proves the survivor complete.
func (v *survivor) rebuild(s int, log *wal.RecoveredShard) bool {
	ctx, n, ledger, hasty := context.Background(), v.node, v.w.inSync.ledgers[s], v.w.o.Hasty
	self, term := metadata.ReplicaID(n.id()), shard.FirstTerm(shard.NextIncarnation(log.Hard.Term))
	if !hasty.WithoutClaim {
		v.must(ledger.Claim(ctx, term, self, false, time.UnixMilli(v.w.now)))
	}
	record, err := ledger.InForceBefore(ctx, term)
	v.must(err)
	v.w.log("claim", uint64(n.index), uint64(s), term, b2u(record.Proves(self)))
	if !record.Proves(self) && !hasty.WithoutProof {
		v.must(ledger.Withdraw(ctx, term))
		return false
	}
	if hasty.CommittedOnly {
		log.Entries = slices.DeleteFunc(log.Entries, func(e wal.EntryMeta) bool { return e.Index > max(log.Hard.Commit, log.Snapshot.Index) })
	}
	if hasty.SameIncarnation {
		term = log.Hard.Term
	}
	remains := shard.Remains{
		Shard: wal.ShardID(s), RecoveredShard: *log, FS: n.fs, Dir: logDir, ReadPayload: v.payloads(s),
		Append: func(a *wal.Append) error { return n.log.Commit([]*wal.Append{a}) },
	}
	set := partition.NewSet(partition.Options{Shard: shardID(s)})
	v.must(remains.Replay(set))
	v.must(remains.Rebuild(set, n.id(), term, 0))
	return true
}

// lead starts a rebuilt replica, which must come to lead by itself.
func (v *survivor) lead(s int, log *wal.RecoveredShard) *replica {
	n := v.node
	r := &replica{node: n, shard: s, set: partition.Plant(partition.Options{Shard: shardID(s)}, partition.Bugs{})}
	var err error
	r.core, err = shard.Plant(shard.Options{
		Shard: wal.ShardID(s), ID: n.id(), StateMachine: r.set, Buffers: n.bufs, Recovered: log, InSync: &shard.InSyncOptions{},
		ReadPayload: v.payloads(s),
		OpenSnapshot: func(name string) (shard.SnapshotMeta, io.ReadCloser, error) {
			return shard.OpenSnapshot(n.fs, logDir, name)
		},
	}, shard.Bugs{}, nil)
	v.must(err)
	for range 40 {
		r.core.Tick()
		for _, a := range r.core.TakeOutbox().Appends {
			r.core.AppendDone(a.ID, n.log.Commit([]*wal.Append{a.Append}))
		}
	}
	if st := r.core.Status(); !st.Ready || st.HW != st.LastIndex {
		v.w.violate("survivor-serves", "node %d: %+v", n.index, st)
	}
	return r
}

// check holds a rebuilt replica against all that the former incarnation has done.
func (v *survivor) check(r *replica) {
	w, mo, acknowledged := v.w, v.w.model[r.shard], v.w.inSync.acknowledged[r.shard]
	for term := range mo.leaders {
		if own := r.core.Leadership().Term; own <= term {
			w.violate("epochs-rise", "shard %d: rebuilt in term %d, which is not above all of its former leaders'", r.shard, own)
		}
	}
	for p := range partitions {
		k := topicKey(r.shard, p)
		view, _ := r.set.View(k)
		if mo.logs[k] == nil {
			continue
		}
		for _, b := range mo.logs[k].batches {
			if b.index > acknowledged || b.last < view.LogStart {
				continue
			}
			got, why := []byte(nil), "it is beyond the end"
			if b.last < view.HW {
				got, why = w.read(r, k, &view, b.last)
			}
			if !bytes.Equal(got, b.bytes) {
				w.violate("survivor-has-acked", "shard %d %v: node %d lacks offset %d, acknowledged at index %d: %s", r.shard, p, v.node.index, b.last, b.index, why)
			}
		}
	}
}
