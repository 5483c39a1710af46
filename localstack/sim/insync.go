package sim

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"thermocline/ingest/insync"
	"thermocline/metadata"
	"thermocline/tiering/object/memory"
	"thermocline/wal/shard"
)

// InSyncCounts tells what happened in runs with in-sync sets.
type InSyncCounts struct {
	Shrinks, Expands, Unclear, Drained int
	// Rebuilt and Unproven are shards of survivors.
	Rebuilt, Unproven int
	// Unrecorded counts checks at which a record named a replica that was left out, and SeenLost
	// the leases of replicas that saw a majority go down.
	Unrecorded, SeenLost int
}

// inSync is the part of a run with Options.InSync: the real records (insync.Ledger) in a
// store that is slow, goes away, loses answers and takes requests long after they were
// given up; voters that leave and come back; and the checker of what records promise.
type inSync struct {
	w       *world
	ledgers [shards]insync.Ledger
	// inForce is the last record of each shard, acknowledged the highest index that any
	// replica has taken for that.
	inForce      [shards]insync.Record
	acknowledged [shards]uint64
	// disks are what every replica holds that there ever was: a lost one may turn up.
	disks     [shards]map[shard.ReplicaID]*durable
	awayUntil int64
	absent    shard.ReplicaID
	// without is the voter that a shard is to do without for now; 0: none.
	without [shards]shard.ReplicaID
	leases  *leases // nil without Options.Leases
	counts  InSyncCounts
}

func newInSync(w *world) *inSync {
	s := &inSync{w: w}
	store := memory.New(memory.Options{})
	for i := range shards {
		s.ledgers[i] = insync.Ledger{Store: store, Cluster: "sim", Shard: metadata.ShardID(i)}
		s.disks[i] = map[shard.ReplicaID]*durable{}
	}
	longest := int64(1000)
	if w.o.Leases {
		s.leases, longest = newLeases(w), 4000
	}
	w.repeat(2500, func() { s.awayUntil = w.now + w.between(0, longest) })
	w.repeat(700, func() { s.absent = shard.ReplicaID(w.rng.IntN(3 * nodes)) })
	if w.plan.loseEvery == 0 && !w.o.Rot.On && !w.o.Rollback { // a voter fewer and a disk fewer is more than is promised
		w.repeat(1200, func() { s.without[w.rng.IntN(shards)] = shard.ReplicaID(w.rng.IntN(2 * nodes)) })
		s.drain()
	}
	return s
}

// options are those of a replica that starts. Time-outs are short, as runs are.
func (s *inSync) options(r *replica) *shard.InSyncOptions {
	if s == nil {
		return nil
	}
	s.disks[r.shard][r.node.id()] = &r.durable
	return &shard.InSyncOptions{
		SilentTicks: 6, LagTicks: 10, LeaseTicks: leaseTicks, Leased: func() bool { return s.leases != nil },
		Absent: func(id shard.ReplicaID) bool { return id == s.absent && !s.w.calm },
	}
}

// drain has leaders take out the voter that is to go, and bring it back afterwards.
func (s *inSync) drain() {
	s.w.after(s.w.between(50, 200), func() {
		for i := range shards {
			var target []shard.ReplicaID
			for _, n := range s.w.nodes {
				if n.id() != s.without[i] || s.w.calm {
					target = append(target, n.id())
				}
			}
			if r := s.w.leaderOf(i); r != nil {
				if r.core.Approach(target).Step == shard.StepDone && len(target) < nodes {
					s.counts.Drained++
				}
				s.w.drain(r)
			}
		}
		s.drain()
	})
}

// write carries out Outbox.Record.
func (s *inSync) write(r *replica, rec *shard.InSyncRecord) {
	w, gen := s.w, r.node.gen
	answer := func(err error) {
		w.after(w.between(1, 120), func() {
			if r.alive(gen) {
				r.core.Recorded(rec, err)
				w.drain(r)
			}
		})
	}
	switch {
	case w.now < s.awayUntil && (!w.calm || s.awayUntil == math.MaxInt64):
		answer(errMoody)
	case w.chance(0.25):
		s.counts.Unclear++
		answer(errMoody)
		w.after(w.between(1, 900), func() { _ = s.arrive(r.shard, rec) })
	default:
		w.after(w.between(1, 60), func() { answer(s.arrive(r.shard, rec)) })
	}
}

// arrive is when the store takes a record.
func (s *inSync) arrive(i int, rec *shard.InSyncRecord) error {
	stored := insync.RecordOf(*rec, time.UnixMilli(s.w.now))
	err := s.ledgers[i].Write(context.Background(), stored)
	s.w.log("record", uint64(i), rec.Term, rec.Number, uint64(len(rec.Members)), b2u(err == nil))
	if errors.Is(err, insync.ErrRebuilt) && s.w.o.Hasty.IgnoreClaim {
		return nil
	}
	if err != nil {
		return err
	}
	if was := len(s.inForce[i].Members); was > 0 {
		s.counts.Shrinks += max(0, was-len(rec.Members))
		s.counts.Expands += max(0, len(rec.Members)-was)
	}
	s.inForce[i] = stored
	s.check(i, 0)
	return nil
}

// check: each replica that the record in force names holds all that is acknowledged, up
// to hw at least, unless its lease has run out. So any two of three may be lost at this moment.
func (s *inSync) check(i int, hw uint64) {
	if s == nil {
		return
	}
	s.acknowledged[i] = max(s.acknowledged[i], hw)
	for _, id := range s.inForce[i].Members {
		if s.w.rollbacks.excuses(shard.ReplicaID(id)) {
			continue
		}
		d, index := s.disks[i][shard.ReplicaID(id)], s.acknowledged[i]
		e, applied := s.w.model[i].entries[index]
		if inLog, inSnapshot := d.holds(index, e.term); d.last() < index || applied && !inLog && !inSnapshot {
			if s.leases.expired(i, shard.ReplicaID(id)) {
				s.counts.Unrecorded++
				continue
			}
			s.w.violate("recorded-has-acked", "shard %d: record %v names replica %d, which lacks the acknowledged index %d (its log ends at %d)",
				i, s.inForce[i].Name, id, index, d.last())
		}
	}
}

// whole: every replica is back in every record.
func (s *inSync) whole() bool {
	return s == nil || !slices.ContainsFunc(s.inForce[:], func(r insync.Record) bool { return len(r.Members) < nodes })
}
