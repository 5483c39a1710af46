package shard

import (
	"go.etcd.io/raft/v3/raftpb"
)

// msgReceipt is a follower's word that it holds the log up to Index in memory. The type is ours,
// well above those of Raft, which never sees it.
const msgReceipt raftpb.MessageType = 100

// receiptVotersMin is the smallest shard in which an entry outlives the loss of one copy and an election.
const receiptVotersMin = 3

// receipts answer AcksMemory before any disk has the entry. Raft is not told of them: its own
// responses, the commit index and the high watermark wait for the sync as always.
//
// Rule: a waiter is answered only when every voter has accepted the entry in the leader's term.
// If one of them then forgets it, the others still refuse their votes to any log without it, so
// every later leader has it and commits it. Whenever that rule cannot be kept, the waiter is
// answered as AcksAll is:
//
//   - with fewer than three voters, or one that is out of sync;
//   - while a replica joins, which would vote without the entry;
//   - while a log is nearly full: all may refuse the entry at once.
//
// A leader asks for a receipt in the RejectHint of a MsgApp, which Raft ignores there. So a
// follower of an older release sends none.
type receipts struct {
	at      *standing
	room    *logRoom
	members *membership
	set     *inSync

	// waiting are this leader's entries with such waiters, in order, and accepted is how far each
	// follower has come. Both are of term.
	term     uint64
	waiting  []*pending
	accepted map[uint64]uint64
	// asked: the message that is being stepped asks for a receipt.
	asked bool
	// excused voters are not waited for, which is a planted bug.
	excused int
}

func (r *receipts) roomy() bool { return r.room.own < throttleFrom && !r.room.ownFull }

// follow forgets an earlier term.
func (r *receipts) follow() {
	if r.term != r.at.term || !r.at.leads() {
		r.term = r.at.term
		r.waiting = nil
		clear(r.accepted)
	}
}

// expect takes an entry that Raft has been given, if anybody waits for its receipts. One that was
// prepared in another term will be refused when it is applied, however many have accepted it.
func (r *receipts) expect(e *pending) {
	r.follow()
	if e.term == r.term && e.awaits(AcksMemory) {
		r.waiting = append(r.waiting, e)
	}
}

// ask marks an append that carries entries for which receipts are awaited.
func (r *receipts) ask(m *raftpb.Message) {
	if entries := m.GetEntries(); len(entries) > 0 && len(r.waiting) > 0 {
		m.RejectHint = entries[len(entries)-1].Index
	}
}

// receiptFor returns the receipt that anticipates one of Raft's responses to an append, or nil.
func (r *receipts) receiptFor(response *raftpb.Message) *raftpb.Message {
	accepted := response.GetType() == raftpb.MsgAppResp && !response.GetReject()
	toLeader := response.GetTo() == r.at.lead && !r.at.leads()
	if !r.asked || !accepted || !toLeader || !r.roomy() {
		return nil
	}
	return &raftpb.Message{Type: msgReceipt.Enum(), From: response.From, To: response.To, Term: response.Term, Index: response.Index}
}

// hear takes a follower's receipt.
func (r *receipts) hear(m *raftpb.Message) {
	r.follow()
	if !r.at.leads() || m.GetTerm() != r.at.term {
		return
	}

	if r.accepted == nil {
		r.accepted = map[uint64]uint64{}
	}
	r.accepted[m.GetFrom()] = max(r.accepted[m.GetFrom()], m.GetIndex())
	r.acknowledge(m.GetTo())
}

// acknowledge answers the waiters whose entries every voter has accepted.
func (r *receipts) acknowledge(self uint64) {
	conf := r.members.conf
	voters := conf.GetVoters()
	inSync := !r.set.kept() || len(r.set.wanted) == len(voters) && len(r.set.Members) == len(voters)
	changing := len(conf.GetLearners())+len(conf.GetVotersOutgoing()) > 0
	if len(voters) < receiptVotersMin || !inSync || changing || !r.roomy() || r.at.suspended {
		return
	}

	for len(r.waiting) > 0 {
		e := r.waiting[0]
		lacking := 0
		for _, id := range voters {
			if id != self && r.accepted[id] < e.index {
				lacking++
			}
		}
		if !e.resolved && (e.index == 0 || lacking > r.excused) {
			return
		}

		r.pop()
		if !e.resolved {
			r.at.answeredEarly = max(r.at.answeredEarly, e.index)
		}
		for i := 0; i < len(e.items) && !e.resolved; i++ {
			e.answer(i, AcksMemory)
		}
	}
}

// prune forgets the entries that were applied or lost before their receipts came.
func (r *receipts) prune() {
	for len(r.waiting) > 0 && r.waiting[0].resolved {
		r.pop()
	}
}

func (r *receipts) pop() {
	r.waiting[0] = nil // The array must not keep the entry alive.
	r.waiting = r.waiting[1:]
}

// awaits tells whether an entry has a waiter with these acks.
func (e *pending) awaits(acks Acks) bool {
	for i := range e.items {
		for _, ref := range e.items[i].refs {
			if ref.w.p.Acks == acks {
				return true
			}
		}
	}
	return false
}
