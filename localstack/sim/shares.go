package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"thermocline/ingest/partition"
	"thermocline/ingest/partition/delivery"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

const (
	shareGroup   = "workers"
	shareWorkers = 3 // for the first partition of each shard
)

// ShareOptions add a share group to a run, and plant mistakes in what drives its machines.
type ShareOptions struct {
	On bool
	// Unconfirmed sends acquired records without asking a quorum whether the replica leads.
	Unconfirmed bool
	// AnswerEarly answers an acknowledgement before it is written.
	AnswerEarly bool
	// KeepMachine goes on with a machine although another leader has opened the share since.
	KeepMachine bool
	// CountUnsent lets records lose an attempt when they could not be sent.
	CountUnsent bool
}

// ShareCounts tells what happened to the records of share groups.
type ShareCounts struct{ Accepted, Redelivered, Expired, Exhausted, Returned, Opened int }

// sharePartition is the truth about a share group in one partition, and its workers.
type sharePartition struct {
	w      *world
	key    partition.Key
	limits delivery.Limits
	counts *ShareCounts
	// drivers are the leaders' memory. An entry of an earlier generation of its node is void.
	drivers map[*replica]*shareDriver
	// accepted lists the offsets whose acceptance was answered, in that order. worked has those that a
	// worker has tried to accept, and sent counts how often each has left a broker.
	accepted []int64
	worked   map[int64]bool
	sent     map[int64]int
}

// shareDriver does for one replica what package fetch does.
type shareDriver struct {
	r       *replica
	gen     int
	machine *delivery.Machine
	opening bool
}

// shares has the partitions that the group reads: none without ShareOptions.On.
type shares []*sharePartition

func startShares(w *world) (all shares) {
	counts := new(ShareCounts)
	for s := range shards {
		p := &sharePartition{
			w:       w,
			key:     topicKey(s, 0),
			counts:  counts,
			drivers: map[*replica]*shareDriver{},
			worked:  map[int64]bool{},
			sent:    map[int64]int{},
			limits: delivery.Limits{
				LockMillis: w.between(200, 1500),
				Deliveries: 2 + w.rng.IntN(3),
				Window:     20 + w.rng.IntN(100),
			},
		}
		all = append(all, p)

		for i := range shareWorkers {
			w.after(w.between(800, 1500), func() { p.fetch(fmt.Sprint("worker-", i)) })
		}
	}
	return all
}

// driver returns a replica's driver if its machine serves the partition, and opens the share if not.
func (p *sharePartition) driver(r *replica) (*shareDriver, partition.View) {
	d := p.drivers[r]
	if d == nil || !r.alive(d.gen) {
		d = &shareDriver{r: r, gen: r.node.gen}
		p.drivers[r] = d
	}

	v, ok := r.set.View(p.key)
	if !ok || v.Frozen || !r.core.Leadership().Ready || d.opening {
		return nil, v
	}

	if d.machine != nil && !d.machine.Serves(&v) && p.w.chance(0.5) {
		p.propose(r, d.machine.Store(), func(shard.Outcome) {}) // A timer was quicker than the first request.
	}
	if d.machine != nil && (d.machine.Serves(&v) || p.w.o.Shares.KeepMachine) {
		d.machine.Trim(v.LogStart)
		return d, v
	}

	d.machine = nil
	d.opening = true
	p.propose(r, &partition.ShareWrite{Key: p.key, Op: partition.OpenShare, Share: partition.Share{Group: shareGroup}}, func(o shard.Outcome) {
		d.opening = false
		if o.Err == nil {
			d.machine = delivery.New(p.key, o.Result.(*partition.Share))
			p.counts.Opened++
		}
	})
	return nil, v
}

func (p *sharePartition) propose(r *replica, write *partition.ShareWrite, done func(shard.Outcome)) {
	p.w.submit(r, &shard.Proposal{Commands: []any{write}, Bytes: 100, Acks: shard.AcksAll, Class: shard.ClassClient, Done: func(o []shard.Outcome) {
		if err := o[0].Err; err != nil && !expected(err) && !errors.Is(err, partition.ErrShareFenced) {
			p.w.violate("outcome-expected", "shard %d: a share's write: %v", r.shard, err)
		}
		done(o[0])
	}})
}

// fetch is one round of a worker.
func (p *sharePartition) fetch(member string) {
	w := p.w
	w.after(w.between(15, 70), func() { p.fetch(member) })

	r := w.leaderOf(w.moves.route(p.key))
	if r == nil {
		return
	}
	d, v := p.driver(r)
	if d == nil {
		return
	}

	m := d.machine
	from, open := m.Next(p.limits)
	if !open || from >= v.HW {
		if s := v.Share(shareGroup); w.calm && s != nil && s.Start < m.Store().Start && s.Lag(v.LogStart, v.HW) > 0 {
			p.propose(r, m.Store(), func(shard.Outcome) {}) // The last write has failed.
		}
		return
	}

	want := delivery.Want{Member: member, Records: 1 + w.rng.IntN(8), Exact: w.rng.IntN(2) == 0}
	got, skipped := m.Acquire(w.now, p.limits, want, from, p.batches(r, from, v.HW))
	if skipped {
		p.propose(r, m.Store(), func(shard.Outcome) {})
	}
	if len(got) == 0 {
		return
	}

	w.after(p.limits.LockMillis, func() { p.expire(d, m) })
	before := len(p.accepted)
	confirm := w.readIndex
	if w.o.Shares.Unconfirmed {
		confirm = func(_ *replica, done func(error)) { done(nil) }
	}

	answered := false
	answer := func(err error) {
		if answered {
			return
		}
		answered = true
		now, ok := r.set.View(p.key)
		if err == nil && ok && r.alive(d.gen) && (m.Serves(&now) || w.o.Shares.KeepMachine) {
			p.deliver(r, member, got, p.accepted[:before], &now)
			return
		}

		p.counts.Returned++
		if !w.o.Shares.CountUnsent {
			m.Return(member, got)
		}
	}

	w.after(p.limits.LockMillis/2, func() { answer(context.DeadlineExceeded) })
	confirm(r, answer)
	w.drain(r)
}

func (p *sharePartition) batches(r *replica, from, end int64) (list []delivery.Batch) {
	for log := p.w.model[r.shard].logs[p.key]; from < end && len(list) < 10; {
		b := log.at(from)
		list = append(list, delivery.Batch{First: b.first, Last: b.last, Hidden: batch.Batch(b.bytes).IsControl()})
		from = b.last + 1
	}
	return list
}

// expire is the timer of a machine, which does not look whether that is still the share's.
func (p *sharePartition) expire(d *shareDriver, m *delivery.Machine) {
	if !d.r.alive(d.gen) || d.machine != m {
		return
	}
	if counts := m.Expire(p.w.now, p.limits); counts.Expired > 0 {
		p.counts.Expired += int(counts.Expired)
		p.counts.Exhausted += int(counts.Exhausted)
		p.propose(d.r, m.Store(), func(shard.Outcome) {})
	}
}

// deliver checks records as they leave a broker, and has the worker acknowledge most of them.
func (p *sharePartition) deliver(r *replica, member string, got []delivery.Acquired, accepted []int64, v *partition.View) {
	w := p.w
	var acks []delivery.Ack
	for _, a := range got {
		for offset := a.First; offset <= a.Last; offset++ {
			if slices.Contains(accepted, offset) {
				w.violate("accepted-stays", "node %d shard %d: offset %d is delivered to a fetch that began after it was accepted", r.node.index, r.shard, offset)
			}
			p.sent[offset]++
			if p.sent[offset] > 1 {
				p.counts.Redelivered++
			}

			ack := delivery.Ack{First: offset, Last: offset, Type: delivery.Accept}
			if w.chance(0.15) {
				ack.Type = delivery.Release
			}
			acks = append(acks, ack)
		}
	}

	p.check(r, v, accepted)
	if w.chance(0.05) {
		return // The worker has crashed.
	}
	w.after(w.between(0, 60), func() {
		if r.node.up {
			p.acknowledge(r.node.reps[r.shard], member, acks)
		}
	})
}

func (p *sharePartition) acknowledge(r *replica, member string, acks []delivery.Ack) {
	d, _ := p.driver(r)
	if d == nil {
		return
	}
	if _, err := d.machine.Acknowledge(p.w.now, p.limits, member, acks); err != nil {
		return
	}

	acks = slices.DeleteFunc(acks, func(a delivery.Ack) bool { return a.Type != delivery.Accept })
	answer := func(o shard.Outcome) {
		p.w.log("share-ack", uint64(r.node.index), uint64(r.shard), uint64(len(acks)), b2u(o.Err == nil))
		for i := 0; i < len(acks) && o.Err == nil; i++ {
			p.accepted = append(p.accepted, acks[i].First)
			p.counts.Accepted++
		}
	}

	for _, a := range acks {
		p.worked[a.First] = true
	}
	if p.w.o.Shares.AnswerEarly {
		answer(shard.Outcome{})
	}
	p.propose(r, d.machine.Store(), answer)
}

// check holds the share that a replica has stored against the truth: all that was accepted is
// finished, and all that is finished was worked on, has used up its attempts, or is no record.
func (p *sharePartition) check(r *replica, v *partition.View, accepted []int64) {
	s := v.Share(shareGroup)
	log := p.w.model[r.shard].logs[p.key]
	finished := func(offset int64) bool { return offset < v.LogStart || s != nil && s.Lag(offset, offset+1) == 0 }

	for _, offset := range accepted[max(len(accepted)-64, 0):] {
		if !finished(offset) {
			p.w.violate("accepted-stays", "node %d shard %d: offset %d was accepted, and the share %+v does not have it", r.node.index, r.shard, offset, s)
		}
	}

	for offset := v.LogStart; offset < v.LogEnd; offset++ {
		if finished(offset) && !p.worked[offset] && p.sent[offset] < p.limits.Deliveries && !batch.Batch(log.at(offset).bytes).IsControl() {
			p.w.violate("none-skipped", "node %d shard %d: offset %d is finished after %d deliveries and no acceptance", r.node.index, r.shard, offset, p.sent[offset])
		}
	}
}

// settled tells whether every replica has stored that the workers have finished all records.
func (all shares) settled() bool {
	for _, p := range all {
		for _, n := range p.w.nodes {
			r := n.reps[p.w.moves.route(p.key)]
			v, ok := r.set.View(p.key)
			if !ok || v.Share(shareGroup) == nil || v.Share(shareGroup).Lag(v.LogStart, v.LogEnd) > 0 {
				return false
			}
			p.check(r, &v, p.accepted)
		}
	}
	return true
}
