package sim

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/group"
	"thermocline/ingest/journal"
	"thermocline/ingest/partition"
	"thermocline/ingest/txn"
	"thermocline/wal/shard"
)

// pure is what txn.Coordinator and group.Coordinator have in common.
type pure interface {
	Load(key string, value []byte) error
	SetWall(now, wall int64)
	Loaded(now int64)
	Deadline() (int64, bool)
	Tick(now int64)
	Writes() []journal.Write
	Written(number uint64)
	Unload(*kerr.Error)
}

// coordinator runs the pure coordinator of a slot while its shard has the slot and is led on its
// node, as ingest/coordinator does with goroutines.
type coordinator struct {
	x       *transactions
	r       *replica
	slot    uint32
	gen     int
	term    uint64
	c       pure   // nil: it does not serve
	base    uint64 // the slot's number when it was loaded
	session int    // raised when a coordinator ends, or begins to load
	patient int64  // until when a load may take
	// unanswered counts the writes of the last coordinator whose fate is not known. The next one waits for
	// those: its own writes could else follow them by their numbers.
	unanswered *int
	writer     *replica
}

// look does what is due, and comes back.
func (t *coordinator) look() {
	w := t.x.w
	w.after(w.between(10, 40), t.look)
	t.r = t.r.node.reps[t.r.shard] // another one, if the disk was lost
	var lead shard.Leadership
	if t.r.node.up && w.moves.hasSlot(t.r, t.slot) {
		lead = t.r.core.Leadership()
	}
	switch {
	case t.c != nil && (!lead.Ready || !t.r.alive(t.gen) || lead.Term != t.term):
		t.end()
	case t.c != nil:
		if at, ok := t.c.Deadline(); ok && at <= w.now {
			t.c.Tick(w.now)
			t.pump()
		}
	case t.unanswered != nil && *t.unanswered > 0 && t.writer == t.r && t.r.alive(t.gen):
	case lead.Ready && w.now >= t.patient:
		t.load(lead.Term)
	}
}

// serves tells whether the coordinator of a session still does.
func (t *coordinator) serves(session int) bool {
	return session == t.session && t.c != nil && t.r.alive(t.gen) && t.x.w.moves.hasSlot(t.r, t.slot)
}

// load makes a coordinator of the slot's records, once a quorum has confirmed that this
// node leads.
func (t *coordinator) load(term uint64) {
	w := t.x.w
	t.session++
	session := t.session
	t.gen, t.term, t.patient = t.r.node.gen, term, w.now+requestTimeout
	t.unanswered = nil // Writes from before a crash are never answered, also if this load fails.
	w.readIndex(t.r, func(err error) {
		if err != nil || session != t.session || !t.r.alive(t.gen) || !w.moves.hasSlot(t.r, t.slot) {
			return
		}
		c, v := t.blank(), t.r.set.Slot(t.slot)
		for key, value := range v.All() {
			if err := c.Load(key, value); err != nil {
				w.violate("slots-load", "node %d shard %d: %v", t.r.node.index, t.r.shard, err)
			}
		}
		c.SetWall(w.now, t.r.node.clock())
		c.Loaded(w.now)
		t.c, t.base = c, v.Number
		t.unanswered, t.writer = new(int), t.r
		t.x.counts.Loads++
		w.after(0, func() {
			if t.serves(session) {
				t.pump()
			}
		})
	})
	w.drain(t.r)
}

func (t *coordinator) blank() pure {
	if t.slot < journal.FirstTransactions {
		return group.Plant(group.OptionsOf(nil), inputTopic{}, t.x.w.o.Group)
	}
	o := txn.OptionsOf(nil)
	o.AbortInterval = 100 * milli
	return txn.Plant(o, int32(t.term), t.x.w.o.Txn)
}

// end ends the coordinator: what it had begun is of unknown fate.
func (t *coordinator) end() {
	c := t.c
	t.c, t.patient = nil, t.x.w.now+t.x.w.between(20, 100)
	t.session++
	c.Unload(kerr.NotCoordinator)
}

// handle takes a txn.Call or a group.Call, whichever the slot is for.
func (t *coordinator) handle(call interface{ Fail(*kerr.Error) }) {
	if !t.serves(t.session) {
		call.Fail(kerr.NotCoordinator)
		return
	}
	switch c := t.c.(type) {
	case *txn.Planted:
		c.Handle(t.x.w.now, call.(txn.Call))
	case *group.Planted:
		c.Handle(t.x.w.now, call.(group.Call))
	}
	t.pump()
}

// read is handle once a quorum has confirmed that this node leads; else there is no answer.
func (t *coordinator) read(call group.Call) {
	w, session := t.x.w, t.session
	if !t.serves(session) {
		return
	}
	w.readIndex(t.r, func(err error) {
		w.after(0, func() {
			if err == nil && session == t.session {
				t.handle(call)
			}
		})
	})
	w.drain(t.r)
}

// pump carries out what the coordinator asks for.
func (t *coordinator) pump() {
	session := t.session
	if c, ok := t.c.(*txn.Planted); ok {
		for _, e := range c.Ends() {
			for _, p := range e.Partitions {
				t.tell(session, func(done func(bool)) { t.x.mark(e, p, done) },
					func() { c.Told(t.x.w.now, e.TransactionalID, e.Number, []txn.Partition{p}, nil) })
			}
			for _, g := range e.Groups {
				t.tell(session, func(done func(bool)) { t.x.inputOf(g).end(e, done) },
					func() { c.Told(t.x.w.now, e.TransactionalID, e.Number, nil, []string{g}) })
			}
		}
	}
	for _, made := range t.c.Writes() {
		if session != t.session {
			return // one before it failed
		}
		t.write(made)
	}
}

func (t *coordinator) write(made journal.Write) {
	w, session := t.x.w, t.session
	cmd := &partition.CoordinatorWrite{Slot: t.slot, After: t.base + made.Number - 1}
	for _, r := range made.Records {
		cmd.Records = append(cmd.Records, partition.CoordinatorRecord(r))
	}

	unanswered := t.unanswered
	*unanswered++
	w.submit(t.r, &shard.Proposal{
		Commands: []any{cmd}, Bytes: 200, Acks: shard.AcksAll, Class: shard.ClassClient,
		Done: func(out []shard.Outcome) {
			*unanswered--
			err := out[0].Err
			if err != nil && !expected(err) && !errors.Is(err, partition.ErrStaleCoordinator) {
				w.violate("outcome-expected", "shard %d: write %d of slot %d: %v", t.r.shard, made.Number, t.slot, err)
			}
			w.after(0, func() {
				switch {
				case session != t.session || t.c == nil:
				case err != nil || !t.r.alive(t.gen):
					t.end()
				default:
					t.c.Written(made.Number)
					t.pump()
				}
			})
		},
	})
}

// tell has a partition or a group end a transaction, again and again until it has. The next
// leader of the slot tells it, too; what is under way of this one may come late, and twice.
func (t *coordinator) tell(session int, send func(done func(ended bool)), told func()) {
	w := t.x.w
	send(func(ended bool) {
		heard := ended && t.serves(session)
		if heard {
			told()
			t.pump()
		}
		if !heard && (session == t.session || w.rng.IntN(4) == 0) || heard && w.chance(0.1) {
			t.x.counts.Repeated++
			w.after(w.between(10, 500), func() { t.tell(session, send, told) })
		}
	})
}
