package shard

import "slices"

// waiter collects the outcomes of one proposal, and answers it when it has all.
type waiter struct {
	p        *Proposal
	outcomes []Outcome
	answered []bool
	left     int // outcomes to come
	uncopied int // commands not yet prepared

	// Most proposals have one command, and need no memory but this.
	outcome     [1]Outcome
	oneAnswered [1]bool
}

func newWaiter(p *Proposal) *waiter {
	n := len(p.Commands)
	w := &waiter{p: p, left: n, uncopied: n}
	w.outcomes, w.answered = slices.Grow(w.outcome[:0], n)[:n], slices.Grow(w.oneAnswered[:0], n)[:n]
	return w
}

// abandon answers whatever of a proposal is still open.
func (w *waiter) abandon(err error) {
	if w.uncopied > 0 {
		w.uncopied = 1
		slotRef{w, 0}.copied()
	}
	for i := range w.outcomes {
		slotRef{w, i}.answer(Outcome{Err: err})
	}
}

// slotRef is one outcome of one proposal.
type slotRef struct {
	w *waiter
	i int
}

// answer gives one outcome, once; the last one calls Done.
func (r slotRef) answer(o Outcome) {
	if r.w.answered[r.i] {
		return
	}
	r.w.answered[r.i] = true
	r.w.outcomes[r.i] = o
	r.w.left--
	if r.w.left == 0 {
		r.w.p.Done(r.w.outcomes)
	}
}

func (r slotRef) copied() {
	r.w.uncopied--
	if r.w.uncopied == 0 && r.w.p.Copied != nil {
		r.w.p.Copied()
	}
}

func (r slotRef) refuse(err error) {
	r.copied()
	r.answer(Outcome{Err: err})
}

// Refuse answers a whole proposal with err before any of it was copied.
func (p *Proposal) Refuse(err error) {
	if p.Copied != nil {
		p.Copied()
	}
	out := make([]Outcome, len(p.Commands))
	for i := range out {
		out[i].Err = err
	}
	p.Done(out)
}
