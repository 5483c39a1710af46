package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

// Bugs are known mistakes, one for each rule of this package that cannot be broken
// from outside: the simulator turns each on and demands that a checker finds it.
type Bugs struct {
	// AnswerNoSync answers an append without entries at once, although earlier
	// appends of the shard are not durable yet.
	AnswerNoSync bool
	// AnswerSnapshot acknowledges a received snapshot before it is durable.
	AnswerSnapshot bool
	// StampLate gives an entry the term in which it is proposed, not the one in which
	// it was prepared.
	StampLate bool
	// ServeBeforeOwnEntry takes requests as soon as raft says leader.
	ServeBeforeOwnEntry bool
	// AcknowledgeUncommitted raises the acknowledgement bound to the log's end.
	AcknowledgeUncommitted bool
	// HWFromOwnLog lets a new leader begin from the bound of its own log instead of
	// the highest high watermark that it knows.
	HWFromOwnLog bool
	// LatestBeforeOwnEntry lets a new leader tell the end of the log before
	// the bound has reached the first entry of its term.
	LatestBeforeOwnEntry bool
	// KeepProposedOnDrop goes on from the prepared state after a dropped proposal.
	KeepProposedOnDrop bool
	// StreamWithoutEntries sends a snapshot without the untiered raw entries.
	StreamWithoutEntries bool
	// CommitBelowSnapshot hands raft the stored commit index at a start, also
	// when the snapshot is ahead of it.
	CommitBelowSnapshot bool
	// WaiterByIndex answers a waiter whose index was applied by any term.
	WaiterByIndex bool
	// PromoteBeforeCaughtUp makes a learner a voter as soon as it is known.
	PromoteBeforeCaughtUp bool
	// RemoveBeforePromotion takes the replica that is to go out of the
	// configuration before another has its place.
	RemoveBeforePromotion bool
	// NewLeaderChooses waits only for those that keep up, before any record of its term.
	NewLeaderChooses bool
	// ShrinkBeforeRecord does without a replica as soon as the record is on its way.
	ShrinkBeforeRecord bool
	// RecordWhoIsBehind names a replica in a record before it has all that is acknowledged.
	RecordWhoIsBehind bool
	// GrowAfterRecord waits for a replica only once the record that names it is confirmed.
	GrowAfterRecord bool
	// ForgetUnclear takes a write that has failed for one that has not happened.
	ForgetUnclear bool
	// RemoveWhileRecorded takes a voter out of the configuration that a record names.
	RemoveWhileRecorded bool
	// IgnoreLease does without a replica that cannot be recorded before its lease has run out.
	IgnoreLease bool
	// WaitForRecord waits for the store however long ago the lease has run out.
	WaitForRecord bool
	// ReceiptsOfAMajority answers AcksMemory although one voter has not accepted the entry.
	ReceiptsOfAMajority bool
	// CountOwnCopyEarly lets the fast path count a leader's copy towards the majority before it is durable.
	CountOwnCopyEarly bool
	// ElectWhileBehind votes and stands for election whatever others know to be committed.
	ElectWhileBehind bool
	// KeepLeaderAfterRollback only drops the heartbeats of a leader that counts on forgotten entries.
	KeepLeaderAfterRollback bool
	// ForceByResponse forces that election with a response, which Raft drops if it does not know the leader.
	ForceByResponse bool
}

// Planted is a Core for the simulator: with mistakes, or with entries that reach Raft
// later than they were prepared. All of it happens between the core's inputs, so that
// nobody who reads the core has to think of it.
type Planted struct {
	*Core
	bugs Bugs
	// hold, if not nil, is asked for each entry before it is proposed, and after each
	// input while one is kept back: true keeps it. Meanwhile leadership may move.
	hold func() bool
	held *pending
	// spoiled: entries behind the one that is kept back were dropped.
	spoiled bool
	led     bool // after the last input
}

// Plant is NewCore with mistakes.
func Plant(o Options, bugs Bugs, hold func() bool) (*Planted, error) {
	if o.InSync != nil {
		o.InSync = new(*o.InSync)
		if bugs.IgnoreLease {
			o.InSync.LeaseTicks = 1
		}
		if bugs.WaitForRecord {
			o.InSync.Leased = nil
		}
	}
	c, err := NewCore(o)
	if err != nil {
		return nil, err
	}
	if bugs.ReceiptsOfAMajority {
		c.receipts.excused = 1
	}
	if bugs.CommitBelowSnapshot {
		c.st.hard.Commit = c.st.trimmed
		err = c.beginRaft()
	}
	return &Planted{Core: c, bugs: bugs, hold: hold}, err
}

// Propose implements Core's.
func (p *Planted) Propose(ps []*Proposal, nowUnixMilli int64) {
	p.proposals.pack(ps, nowUnixMilli, func(e *pending) {
		switch {
		case p.held != nil: // e was prepared on top of it
			p.spoiled = true
			p.proposals.drop(e)
		case p.hold != nil && p.hold():
			delete(p.proposals.bySeq, e.seq)
			p.held = e
		default:
			p.offer(e)
		}
	})
	p.advance()
}

// Intake implements Core's.
func (p *Planted) Intake() (open bool, refusal error) {
	open, refusal = p.Core.Intake()
	return open && p.held == nil, refusal
}

// release proposes the entry that was kept back.
func (p *Planted) release() {
	e := p.held
	p.held = nil
	if p.at.failed != nil {
		p.proposals.resolve(e, ErrStopped)
		return
	}
	if p.bugs.StampLate {
		d, _ := ParseDescriptor(e.desc)
		d.Term, e.term = p.at.term, p.at.term
		e.desc = d.Append(nil)
	}
	p.proposals.bySeq[e.seq] = e
	p.offer(e)
	p.proposals.draining = p.proposals.draining || p.spoiled && e.term == p.at.term
	p.spoiled = false
	p.advance()
}

// CaughtUp is what Runner.CaughtUp tells in a broker.
func (p *Planted) CaughtUp() bool { return p.links.caughtUp }

// Step implements Core's.
func (p *Planted) Step(in *transport.Inbound) {
	if p.bugs.KeepLeaderAfterRollback && p.guard.forgot(in.Raft) {
		return
	}
	if m := in.Raft; p.bugs.ForceByResponse && p.guard.forgot(m) {
		p.guard.require(Position{Index: m.GetCommit(), Term: m.GetTerm()})
		_ = p.rn.Step(&raftpb.Message{Type: raftpb.MsgVoteResp.Enum(), From: m.From, Term: new(m.GetTerm() + 1), Reject: new(true)})
		p.advance()
		return
	}
	if !p.bugs.WaiterByIndex {
		p.Core.Step(in)
		return
	}
	waiting := map[uint64][]*pending{}
	for _, e := range in.Raft.GetEntries() {
		if at := p.proposals.byIndex[e.GetIndex()]; at != nil {
			waiting[e.GetIndex()] = at
			delete(p.proposals.byIndex, e.GetIndex())
		}
	}
	p.Core.Step(in)
	for _, e := range in.Raft.GetEntries() {
		for _, w := range waiting[e.GetIndex()] {
			w.term = e.GetTerm()
			p.proposals.byIndex[w.index] = append(p.proposals.byIndex[w.index], w)
		}
	}
}

// TakeOutbox implements Core's: it ends every input.
func (p *Planted) TakeOutbox() Outbox {
	if p.bugs.ElectWhileBehind {
		p.guard.required = Position{}
	}
	if p.held != nil && !p.at.suspended && !p.hold() {
		p.release()
	}
	if p.at.steps() {
		p.answerEarly()
		if p.at.leads() {
			p.keepSetWrongly()
			p.leadWrongly()
		}
		p.led = p.at.leads()
	}
	out := p.Core.TakeOutbox()
	for _, m := range out.Messages {
		if src, ok := m.Snapshot.(*streamSource); ok && p.bugs.StreamWithoutEntries {
			meta := m.Raft.GetSnapshot().GetMetadata()
			src.entries, src.trimmed, src.trimmedTerm = nil, meta.GetIndex(), meta.GetTerm()
		}
	}
	return out
}

// answerEarly tells peers what the log has yet to answer.
func (p *Planted) answerEarly() {
	for _, s := range p.appends.submitted {
		if s.Append.NoSync && p.bugs.AnswerNoSync || s.Append.Snapshot != nil && p.bugs.AnswerSnapshot {
			ia := p.appends.inflight[slices.IndexFunc(p.appends.inflight, func(ia *inflightAppend) bool { return ia.id == s.ID })]
			own := ia.responses[:0]
			for _, m := range ia.responses {
				if m.GetTo() == uint64(p.o.ID) {
					own = append(own, m)
				} else {
					p.outbound.send(p.rn, m)
				}
			}
			ia.responses = own
		}
	}
}

func (p *Planted) keepSetWrongly() {
	switch s, m := &p.inSync, &p.members; {
	case !s.kept():
	case p.bugs.NewLeaderChooses && !s.Recorded:
		s.promised = s.wanted
	case p.bugs.ShrinkBeforeRecord && s.Recorded && s.writing:
		s.promised = s.last.Members
	case p.bugs.RecordWhoIsBehind && !s.writing && len(s.wanted) > len(s.promised):
		p.out.Record = s.write()
	case p.bugs.GrowAfterRecord && s.writing:
		s.promised, s.wanted = s.Members, s.Members
	case p.bugs.ForgetUnclear && !s.writing:
		s.promised = s.Members
	case p.bugs.RemoveWhileRecorded && m.dismissed != 0 && m.proposed == 0 && p.proposals.refusal() == nil:
		p.changeReplicas(propose(raftpb.ConfChangeRemoveNode, uint64(m.dismissed)).propose)
		m.dismissed = 0
		p.advance()
	}
}

func (p *Planted) leadWrongly() {
	switch m := &p.members; {
	case p.bugs.ServeBeforeOwnEntry:
		p.at.firstOwn = min(p.at.firstOwn, p.at.applied)
	case p.bugs.AcknowledgeUncommitted:
		p.at.hw = p.at.end
	case p.bugs.CountOwnCopyEarly && p.rn.fast:
		p.rn.steady.acknowledged(uint64(p.o.ID), p.at.end)
	case p.bugs.HWFromOwnLog && !p.led:
		p.at.hw = p.st.trimmed
	case p.bugs.LatestBeforeOwnEntry:
		p.o.StateMachine.SetHW(p.at.hw, true)
	case p.bugs.KeepProposedOnDrop:
		p.proposals.draining = false
	case m.candidate == 0 || m.proposed == p.at.term || p.proposals.refusal() != nil:
		return
	case p.bugs.PromoteBeforeCaughtUp:
		if pr, ok := progress(p.rn, m.candidate); ok && pr.IsLearner {
			p.changeReplicas(propose(raftpb.ConfChangeAddNode, uint64(m.candidate)).propose)
		}
	case p.bugs.RemoveBeforePromotion && m.leaving != 0:
		p.changeReplicas(propose(raftpb.ConfChangeRemoveNode, uint64(m.leaving)).propose)
	}
	p.advance()
}
