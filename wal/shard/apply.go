package shard

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal"
)

// loadsMax bounds the payloads that are read back for apply at a time.
const loadsMax = 8

// committed are the entries that Raft has committed, on their way into the state
// machine.
//
// Invariant: they leave in order, each once. What Raft waits for behind a message's
// entries (responses) it is told when all of them are applied.
type committed struct {
	queue []*raftpb.Message
	pos   int // entries of queue[0] that are applied
	// loading are the payloads that are being read back from the log, as index and
	// term; loads those of them that the driver has not been asked for yet.
	loading map[uint64]uint64
	loads   []PayloadLoad
	// stuck: one of them was damaged. None is asked for before the next tick.
	stuck bool
}

// next is the first entry above applied; or, when a message's entries are all
// applied, nil and what Raft is to be told; false when nothing is left.
func (q *committed) next(applied uint64) (e *raftpb.Entry, responses []*raftpb.Message, ok bool) {
	if len(q.queue) == 0 {
		return nil, nil, false
	}
	m := q.queue[0]
	for ; q.pos < len(m.GetEntries()); q.pos++ {
		if e := m.GetEntries()[q.pos]; e.GetIndex() > applied {
			return e, nil, true
		}
	}
	q.queue, q.pos = slices.Delete(q.queue, 0, 1), 0
	m.Entries = nil // They are part of the storage's array, which m's slab would keep in memory after a trim.
	return nil, m.GetResponses(), true
}

// load asks for the payloads of the next entries that are not in the table.
func (q *committed) load(table *payloadTable) {
	if q.loading == nil {
		q.loading = map[uint64]uint64{}
	}
	skip, ahead := q.pos, 0
	for _, m := range q.queue {
		for _, e := range m.GetEntries()[skip:] {
			if len(q.loading) >= loadsMax || q.stuck {
				return
			}
			index, term := e.GetIndex(), e.GetTerm()
			if ahead++; ahead > applyingEntriesMax {
				return // what is read stays in memory while apply waits
			}
			if !hasPayload(e) || q.loading[index] == term || table.has(index, term) {
				continue
			}
			q.loading[index] = term
			q.loads = append(q.loads, PayloadLoad{Index: index, Term: term})
		}
		skip = 0
	}
}

// loaded ends a read-back, and tells whether it is one that was asked for.
func (q *committed) loaded(l PayloadLoad) bool {
	if q.loading[l.Index] != l.Term {
		return false
	}
	delete(q.loading, l.Index)
	return true
}

// applyCommitted applies what Raft has committed, up to the first entry whose
// payload must be read back from the log (after a restart or a received
// snapshot: until an entry is applied its payload is never evicted). It
// reports whether it stepped anything into Raft. Nothing is applied while a
// received snapshot is on its way to the log: from the moment that its pointer is
// durable the entries before it are gone, and none of them is needed.
func (c *Core) applyCommitted() (stepped bool) {
	for c.at.failed == nil && !c.at.stateless && !c.snapshots.installing() {
		e, responses, ok := c.committed.next(c.at.applied)
		if !ok || e != nil && !c.apply(e) {
			break
		}
		for _, m := range responses {
			_ = c.rn.Step(m)
			stepped = true
		}
	}
	return stepped
}

// apply gives one entry to the state machine, unless its proposer's term is not its
// own: such an entry was prepared on a state that may have been another. Then whoever
// waits for its index learns what has become of it. False means that it must wait for
// its payload, or that the replica has failed.
func (c *Core) apply(e *raftpb.Entry) bool {
	index, term := e.GetIndex(), e.GetTerm()
	if index != c.at.applied+1 {
		c.Fail(fmt.Errorf("shard: apply: expected index %d, found %d", c.at.applied+1, index))
		return false
	}
	refused := false
	switch {
	case e.GetType() != raftpb.EntryNormal:
		change, by, ok := parseChange(e)
		if refused = !ok || by.term != term; !refused {
			c.members.conf = c.rn.library().ApplyConfChange(change)
			c.snapshots.noteJoining(change, index)
			c.published.again = true
		}
		c.o.StateMachine.SkipEntry(index, term)
	case len(e.GetData()) == 0: // a new leader's first
		c.o.StateMachine.SkipEntry(index, term)
	default:
		d, err := ParseDescriptor(e.GetData())
		if err != nil {
			c.Fail(fmt.Errorf("apply %d: %w", index, err))
			return false
		}
		if refused = d.Term != term; refused {
			c.o.StateMachine.SkipEntry(index, term)
			break
		}
		var payload []byte
		if d.PayloadLen > 0 {
			p := c.table.get(index, term)
			if p == nil {
				c.committed.load(c.table)
				return false
			}
			defer c.table.release(p)
			payload = p.buf
		}
		mine := c.proposals.find(index, term)
		err = c.o.StateMachine.Apply(Applied{Index: index, Term: term, Kind: d.Kind, TimeUnixMilli: d.TimeUnixMilli, Payload: payload},
			func(i int, result any, err error) {
				if mine != nil && i < len(mine.items) {
					mine.items[i].result, mine.items[i].err = result, err
				}
			})
		if err != nil {
			c.Fail(fmt.Errorf("apply %d term %d: %w", index, term, err))
			return false
		}
	}
	if refused {
		c.o.Stats.Refused.Add(1)
	}
	c.at.applied = index
	c.table.applied(index)
	c.o.Stats.Applied.Add(1)
	c.proposals.decided(index, term, refused)
	return true
}

// PayloadLoaded brings a payload that Outbox.Loads asked for; the core owns buf.
func (c *Core) PayloadLoaded(l PayloadLoad, buf []byte, err error) {
	if asked := c.committed.loaded(l); c.at.failed != nil || !asked || l.Index <= c.at.applied || c.snapshots.installing() {
		if err == nil {
			c.o.Buffers.Put(buf)
		}
		return
	}
	if errors.Is(err, wal.ErrCorrupt) {
		c.committed.stuck = true
		return
	}
	if err == nil {
		err = c.st.checkPayload(l.Index, l.Term, buf)
	}
	if err != nil {
		c.Fail(fmt.Errorf("shard: read payload of index %d term %d back: %w", l.Index, l.Term, err))
		return
	}
	c.table.addLoaded(l.Index, l.Term, buf, c.at.tick)
	c.advance()
}
