package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// proposals are the entries that this replica has proposed and whose fate is open,
// with everybody who waits for it.
//
// An entry is packed from commands and offered to Raft (bySeq), bound to the index that
// Raft gives it (byIndex), applied, and answered when the acknowledgement bound has
// passed it (applied). Or it is lost on the way: dropped, overwritten by another
// leader's, refused at apply.
//
// Invariants: every outcome is given exactly once, and no earlier than its acks
// allow. What the state machine has prepared belongs to one term and continues the
// applied state without a gap: since the entries behind a lost one were prepared on
// top of it, nothing is taken any more (draining) until all that is under way is
// applied or lost, and the state machine has forgotten what it had prepared.
type proposals struct {
	o    *Options
	at   *standing
	room *logRoom

	nextSeq, nextTicket uint64
	bySeq               map[uint64]*pending
	// byIndex: two entries can wait for one index, proposed in different terms.
	byIndex map[uint64][]*pending
	// tickets are the items under way, which duplicates of them name.
	tickets map[uint64]ticketAt
	// applied are applied entries in order of index that wait for the bound, repeats
	// duplicates of applied items that do.
	applied []*pending
	repeats []repeat
	// taking are the proposals that pack is at work on.
	taking   []*waiter
	slots    []slot
	descSlab slab[[DescriptorLen]byte]
	draining bool
	// entries and bytes count what is under way and not applied.
	entries, bytes int
	// deposedTicks is for how long another replica has led while some of that is undecided.
	deposedTicks int
}

// pending is one proposed entry.
type pending struct {
	seq, term, index uint64
	items            []item
	bytes            int
	buf              []byte // until the entry has an index
	desc             []byte
	change           *raftpb.ConfChangeV2
	synced           bool
	resolved         bool

	// Most entries have one item with one waiter, and need no memory but this.
	item  [1]item
	ref   [1]slotRef
	alone [1]*pending
}

// item is one command inside an entry, and everyone who shares its fate.
type item struct {
	ticket uint64
	result any
	err    error
	refs   []slotRef
}

type ticketAt struct {
	p *pending
	i int
}

type repeat struct {
	index   uint64
	ref     slotRef
	outcome Outcome
}

// slot is a command on its way into a payload.
type slot struct {
	cmd any
	ref slotRef
}

func newProposals(o *Options, at *standing, room *logRoom) proposals {
	return proposals{
		o: o, at: at, room: room,
		bySeq: map[uint64]*pending{}, byIndex: map[uint64][]*pending{}, tickets: map[uint64]ticketAt{},
	}
}

// refusal is why nothing is taken now, or nil.
func (p *proposals) refusal() error {
	if err := p.at.refusal(); err != nil || !p.draining {
		return err
	}
	return ErrDropped
}

// pack makes payloads of the proposals' commands, in order, and hands each entry to
// offer before it begins the next. Whoever cannot be taken is answered at once.
func (p *proposals) pack(ps []*Proposal, nowUnixMilli int64, offer func(*pending)) {
	batch := p.slots
	size := 0
	for _, pr := range ps {
		if len(pr.Commands) == 0 {
			pr.Refuse(nil)
			continue
		}
		w := newWaiter(pr)
		p.taking = append(p.taking, w)
		for i, cmd := range pr.Commands {
			n := p.o.StateMachine.Size(cmd)
			if err := p.room.fits(n, p.bytes); err != nil {
				slotRef{w, i}.refuse(err)
				continue
			}
			if len(batch) > 0 && size+n > p.o.PayloadBytes {
				p.seal(batch, size, nowUnixMilli, offer)
				clear(batch)
				batch, size = batch[:0], 0
			}
			batch = append(batch, slot{cmd, slotRef{w, i}})
			size += n
		}
	}
	if len(batch) > 0 {
		p.seal(batch, size, nowUnixMilli, offer)
	}
	clear(batch)
	clear(p.taking)
	p.slots, p.taking = batch[:0], p.taking[:0]
}

// seal lets the state machine prepare commands into one payload of at most size
// bytes, on top of what is applied and under way, and offers its entry.
func (p *proposals) seal(batch []slot, size int, now int64, offer func(*pending)) {
	if err := p.refusal(); err != nil {
		for _, s := range batch {
			s.ref.refuse(err)
		}
		return
	}
	e := &pending{term: p.at.term}
	e.items = slices.Grow(e.item[:0], len(batch))
	refs := slices.Grow(e.ref[:0], len(batch))
	buf := p.o.Buffers.Get(size)[:0]
	for _, s := range batch {
		p.nextTicket++
		var prep Prepared
		buf, prep = p.o.StateMachine.Prepare(s.cmd, e.term, p.nextTicket, now, buf)
		s.ref.copied()
		switch {
		case prep.Err != nil:
			s.ref.answer(Outcome{Err: prep.Err})
		case prep.Final:
			p.repeats = append(p.repeats, repeat{p.at.applied, s.ref, Outcome{Result: prep.Result}})
		case prep.SameAs != 0:
			p.share(s.ref, prep)
		default:
			p.tickets[p.nextTicket] = ticketAt{e, len(e.items)}
			refs = append(refs, s.ref)
			e.items = append(e.items, item{ticket: p.nextTicket, result: prep.Result, refs: slices.Clip(refs[len(refs)-1:])})
		}
	}
	if len(e.items) == 0 {
		p.o.Buffers.Put(buf)
		return
	}
	p.nextSeq++
	e.seq, e.buf, e.bytes = p.nextSeq, buf, len(buf)
	e.desc = Descriptor{
		Kind: KindItems, PayloadLen: uint32(len(buf)), Term: e.term, HW: p.at.hw,
		ID:            PayloadID{p.o.ID, e.seq},
		TimeUnixMilli: now, PayloadCRC: p.o.payloadCRC(buf),
	}.Append(p.descSlab.new()[:0])
	p.begin(e)
	offer(e)
}

// begin counts an entry from here on, until it is resolved.
func (p *proposals) begin(e *pending) {
	p.bySeq[e.seq] = e
	p.entries++
	p.bytes += e.bytes
}

// share lets a duplicate wait for the fate of the item that it repeats, under
// its own acks.
func (p *proposals) share(ref slotRef, prep Prepared) {
	if ref.w.p.Acks == AcksNone {
		ref.answer(Outcome{Result: prep.Result})
		return
	}
	at, ok := p.tickets[prep.SameAs]
	if !ok {
		ref.answer(Outcome{Err: ErrUnknownFate})
		return
	}
	it := &at.p.items[at.i]
	if ref.w.p.Acks == AcksLeader && at.p.synced {
		ref.answer(Outcome{Result: it.result})
		return
	}
	it.refs = append(it.refs, ref)
}

// change makes the entry of a change of replicas; done learns its fate.
func (p *proposals) change(changes []*raftpb.ConfChangeSingle, done func(error)) *pending {
	p.nextSeq++
	w := newWaiter(&Proposal{
		Commands: []any{changes}, Acks: AcksAll, Class: ClassSystem, Done: func(o []Outcome) { done(o[0].Err) },
	})
	e := &pending{
		seq: p.nextSeq, term: p.at.term, items: []item{{refs: []slotRef{{w, 0}}}},
		change: &raftpb.ConfChangeV2{
			Changes: changes,
			Context: proposer{p.at.term, PayloadID{p.o.ID, p.nextSeq}}.append(nil),
		},
	}
	p.begin(e)
	return e
}

// offered: Raft has taken an entry.
func (p *proposals) offered(e *pending) {
	p.o.Stats.Proposed.Add(1)
	p.o.Stats.ProposedBytes.Add(uint64(e.bytes))
	for i := range e.items {
		e.answer(i, AcksNone)
	}
}

// bind: Raft has given an entry its index. It returns the payload, which is the
// caller's now, or nil when the entry is not one that waits for its index here.
func (p *proposals) bind(id PayloadID, index uint64) (payload []byte) {
	e := p.bySeq[id.Seq]
	if e == nil || id.Replica != p.o.ID {
		return nil
	}
	delete(p.bySeq, e.seq)
	e.index = index
	p.byIndex[index] = append(append(e.alone[:0], p.byIndex[index]...), e)
	payload, e.buf = e.buf, nil
	return payload
}

// dropUnbound ends the entries that Raft has taken and not made part of the log: it
// puts an empty entry in the place of a change of replicas that it refuses.
func (p *proposals) dropUnbound() {
	if len(p.bySeq) == 0 {
		return
	}
	lost := make([]*pending, 0, len(p.bySeq))
	for _, e := range p.bySeq {
		lost = append(lost, e)
	}
	clear(p.bySeq)
	for _, e := range inOrder(lost) {
		p.drop(e)
	}
}

// drop ends an entry that never reached the log.
func (p *proposals) drop(e *pending) {
	delete(p.bySeq, e.seq)
	p.o.Stats.Dropped.Add(1)
	p.resolve(e, ErrDropped)
	if e.buf != nil {
		p.o.Buffers.Put(e.buf)
		e.buf = nil
	}
	if e.change == nil {
		p.draining = p.at.leads()
	}
}

// overwritten tells who waits for an index from that one on, which another leader's
// entries take: theirs may still win on other replicas.
func (p *proposals) overwritten(from uint64) {
	var lost []*pending
	for index, at := range p.byIndex {
		if index >= from {
			lost = append(lost, at...)
			delete(p.byIndex, index)
		}
	}
	for _, e := range inOrder(lost) {
		p.resolve(e, ErrUnknownFate)
	}
}

// synced answers acks=1 after this leader's own fsync.
func (p *proposals) synced(index, term uint64) {
	if e := p.find(index, term); e != nil {
		e.synced = true
		if e.awaits(AcksLeader) {
			p.at.answeredEarly = max(p.at.answeredEarly, index)
		}
		for i := range e.items {
			e.answer(i, AcksLeader)
		}
	}
}

// find returns our entry of that index and term, or nil.
func (p *proposals) find(index, term uint64) *pending {
	for _, e := range p.byIndex[index] {
		if e.term == term {
			return e
		}
	}
	return nil
}

// decided settles who waited for an index that is applied: those of the applied term
// have their outcome, or were refused; an entry of another term stands where the
// others' would have been.
func (p *proposals) decided(index, term uint64, refused bool) {
	at := p.byIndex[index]
	if at == nil {
		return
	}
	delete(p.byIndex, index)
	for _, e := range at {
		switch {
		case refused:
			p.resolve(e, ErrDropped)
		case e.term == term:
			p.resolve(e, nil)
			if slices.ContainsFunc(e.items, func(it item) bool { return len(it.refs) > 0 }) {
				p.applied = append(p.applied, e)
			}
		default:
			p.resolve(e, ErrUnknownFate)
		}
	}
}

// resolve ends an entry's flight: its counts, its tickets, and if err is not nil its
// waiters.
func (p *proposals) resolve(e *pending, err error) {
	if e.resolved {
		return
	}
	e.resolved = true
	p.entries--
	p.bytes -= e.bytes
	for i := range e.items {
		delete(p.tickets, e.items[i].ticket)
	}
	if err != nil {
		e.fail(err)
	}
}

// acknowledge answers what is applied and not above the acknowledgement bound.
func (p *proposals) acknowledge(hw uint64) {
	n := 0
	for ; n < len(p.applied) && p.applied[n].index <= hw; n++ {
		for i := range p.applied[n].items {
			p.applied[n].answer(i, AcksAll)
		}
	}
	p.applied = slices.Delete(p.applied, 0, n)
	kept := p.repeats[:0]
	for _, r := range p.repeats {
		if r.index <= hw {
			r.ref.answer(r.outcome)
		} else {
			kept = append(kept, r)
		}
	}
	p.repeats = kept
}

// drained ends a drain once nothing of this term is under way, and tells whether it
// did: then the state machine must forget what it has prepared.
func (p *proposals) drained() bool {
	if !p.draining || len(p.bySeq) > 0 {
		return false
	}
	for _, at := range p.byIndex {
		for _, e := range at {
			if e.term == p.at.term {
				return false
			}
		}
	}
	p.draining = false
	return true
}

// deposedTimeouts is for how many election time-outs a former leader waits for the new one's entries.
const deposedTimeouts = 2

// tick answers those who wait for a former leader that the new one's entries do not reach, as with a
// wrong MTU. They would else wait for their own time-out, instead of turning to the new leader.
func (p *proposals) tick() {
	if p.entries == 0 || p.at.lead == 0 || p.at.leads() {
		p.deposedTicks = 0
		return
	}
	if p.deposedTicks++; p.deposedTicks != deposedTimeouts*p.o.ElectionTicks {
		return
	}

	var undecided []*pending
	for _, at := range p.byIndex {
		undecided = append(undecided, at...)
	}
	for _, e := range inOrder(undecided) {
		p.resolve(e, ErrUnknownFate)
	}
	clear(p.byIndex)
}

// fail answers every waiter with err: the replica is out of service.
func (p *proposals) fail(err error) {
	var all []*pending
	for _, e := range p.bySeq {
		all = append(all, e)
	}
	for _, at := range p.byIndex {
		all = append(all, at...)
	}
	for _, e := range inOrder(all) {
		p.resolve(e, err)
	}
	for _, e := range p.applied {
		e.fail(err)
	}
	for _, r := range p.repeats {
		r.ref.answer(Outcome{Err: err})
	}
	for _, w := range p.taking { // only if the core has failed in the middle of pack
		w.abandon(err)
	}
	p.applied, p.repeats, p.taking = nil, nil, nil
	clear(p.bySeq)
	clear(p.byIndex)
	p.draining = false
}

func inOrder(es []*pending) []*pending {
	slices.SortFunc(es, func(a, b *pending) int { return int(int64(a.seq) - int64(b.seq)) })
	return es
}

// answer answers those waiters of an item whose acks are no stricter than acks.
func (e *pending) answer(i int, acks Acks) {
	it := &e.items[i]
	o := Outcome{Result: it.result, Err: it.err}
	kept := it.refs[:0]
	for _, r := range it.refs {
		a := r.w.p.Acks
		if acks == AcksAll || a == acks || a == AcksNone {
			r.answer(o)
		} else {
			kept = append(kept, r)
		}
	}
	it.refs = kept
}

func (e *pending) fail(err error) {
	for i := range e.items {
		e.items[i].err = err
		e.answer(i, AcksAll)
	}
}
