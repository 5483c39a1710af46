package txn

import (
	"github.com/twmb/franz-go/pkg/kerr"
)

// Check refuses a Join that no coordinator would take, whatever it knows.
func (j *Join) Check() *kerr.Error {
	switch {
	case j.TransactionalID == "":
		return kerr.InvalidRequest
	case len(j.Group) > idMax:
		return kerr.InvalidGroupID
	case len(j.TransactionalID) > idMax, j.ProducerID < 0:
		return kerr.InvalidProducerIDMapping
	}
	return nil
}

// join tells which transaction partitions and groups are in, and lets them take part
// if they may.
func (c *Coordinator) join(now int64, q *request, j *Join) {
	a := c.accounts.byID[j.TransactionalID]
	err := j.Check()
	switch {
	case err != nil:
	case a == nil:
		err = kerr.InvalidProducerIDMapping
	case a.out != nil:
		err = kerr.CoordinatorNotAvailable
	case j.ProducerID != a.producer.id:
		err = kerr.InvalidProducerIDMapping
	case j.Epoch != a.producer.epoch:
		err = kerr.ProducerFenced
	case a.state.ending():
		c.hold(now, a, q)
		return
	case j.Add:
		err = c.add(now, a, j)
	}
	if err != nil {
		c.fail(q, err)
		return
	}
	out, all := a.joined(j)
	if !all || j.Announced {
		c.journal.Prove()
	}
	c.journal.Then(func(why *kerr.Error) {
		if why != nil {
			out = Joined{Err: why}
		}
		q.Joined(out)
	})
}

// joined says what of a Join takes part in the transaction that is under way, and whether
// that is all.
func (a *account) joined(j *Join) (out Joined, all bool) {
	all = true
	out = Joined{Partitions: make([]*kerr.Error, len(j.Partitions))}
	if a.state == ongoing {
		out.Number = a.number
	}
	for i := range j.Partitions {
		if _, in := a.parts.partitions[j.Partitions[i].place()]; !in {
			out.Partitions[i], all = kerr.TransactionAbortable, false
		}
	}
	if _, in := a.parts.groups[j.Group]; !in && j.Group != "" {
		out.Group, all = kerr.TransactionAbortable, false
	}
	return out, all
}

// add lets all of a Join take part, in a new transaction if none is under way.
func (c *Coordinator) add(now int64, a *account, j *Join) *kerr.Error {
	var fresh participants
	for _, p := range j.Partitions {
		if _, in := a.parts.partitions[p.place()]; !in {
			fresh.addPartition(p)
		}
	}
	if _, in := a.parts.groups[j.Group]; !in && j.Group != "" {
		fresh.addGroup(j.Group)
	}
	if len(a.parts.partitions)+len(fresh.partitions) > c.o.MaxPartitions || len(a.parts.groups)+len(fresh.groups) > c.o.MaxGroups ||
		a.parts.bytes+fresh.bytes > membersMost || fresh.bytes > 0 && !c.room.take(fresh.bytes, roomLast) {
		return kerr.PolicyViolation
	}
	if a.state != ongoing {
		a.number++
		a.state, a.marker, a.parts = ongoing, nobody, participants{}
		c.accounts.store(now, a)
		a.began = a.changed
		c.timeouts.start(now, a, a.timeout)
	}
	if fresh.none() {
		return nil
	}
	a.parts.join(&fresh)
	a.stored.added.join(&fresh)
	c.accounts.list(a)
	return nil
}
