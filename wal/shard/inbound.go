package shard

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

// Raft believes its peers: a commit index beyond the log, an acknowledgement of
// what was never sent, or the highest of all terms ends it, or worse, counts. So
// each message is held against what this replica knows before Raft sees it, and
// what cannot be true is dropped and counted (Stats.BadMessages): to the sender it
// is as if it had been lost.

// termLeapMax bounds how far a message's term may lie above this replica's: more
// elections than a shard can hold in its life.
const termLeapMax = 1 << 32

// warnEvery is the pause in ticks between log lines about refused messages.
const warnEvery = 200

// inbound looks at every message from a peer before Raft does.
type inbound struct {
	o       *Options
	at      *standing
	members *membership
	room    *logRoom
	links   *links
	// payloads are those of the message being stepped, by index, until their entries
	// are part of the log.
	payloads map[uint64][]byte
	warnTick uint64 // no line about a refused message before
}

// Step takes a message from a peer. The core owns the payloads.
func (c *Core) Step(in *transport.Inbound) {
	if c.at.failed != nil || c.appends.refuses(in) || c.at.withholds(in.Raft, false) || c.inbound.abstains(in) {
		c.o.Buffers.putAll(in.Payloads)
		return
	}
	if drop, err := c.guard.inspect(c.rn, &c.inbound, in.Raft); drop || !c.inbound.accept(in) {
		c.o.Buffers.putAll(in.Payloads)
		if err != nil {
			c.Fail(err)
		} else if drop {
			c.advance()
		}
		return
	}
	if in.Raft.GetType() == msgReceipt {
		c.receipts.hear(in.Raft)
		return
	}
	if in.Raft.GetType() == raftpb.MsgAppResp {
		c.outbound.resends.hear(in.Raft)
	}
	known := c.at.hear(in.Raft, in.HW)
	c.pace.hear(in.Raft)
	// An error means that raft does not know the sender: no harm, no effect.
	if !c.inbound.acknowledgesNothing(in.Raft) {
		_ = c.rn.Step(in.Raft)
	}
	c.receipts.asked = in.Raft.GetType() == raftpb.MsgApp && in.Raft.GetRejectHint() > 0
	c.advance()
	c.receipts.asked = false
	if !known && c.at.hear(in.Raft, in.HW) { // the first that is heard of this leader
		c.settle()
	}
	if known {
		c.quiescence.heard()
		c.links.hearLeader(in.Raft, in.HW)
	}
	c.inbound.done()
}

// abstains tells a request for the vote of a replica that has nothing yet. It may have had a
// place in the shard before, under the same id, and have deleted its log since: a candidate that
// has not heard of that would count the vote of one who has forgotten what it acknowledged.
func (n *inbound) abstains(in *transport.Inbound) bool {
	kind := in.Raft.GetType()
	return (kind == raftpb.MsgVote || kind == raftpb.MsgPreVote) && n.at.end == 0
}

// acknowledgesNothing tells a follower's response to an append of an earlier term, which only tells its own term.
// After an outage such appends come out of the queues. If their sender leads again, Raft would take the
// response's index 0 for the end of the follower's log, and send it a snapshot.
func (n *inbound) acknowledgesNothing(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgAppResp && !m.GetReject() && m.GetIndex() == 0 && m.GetTerm() <= n.at.term
}

// accept checks a message and keeps its payloads, until done.
func (n *inbound) accept(in *transport.Inbound) bool {
	if err := n.check(in); err != nil {
		n.o.Stats.BadMessages.Add(1)
		if n.at.tick >= n.warnTick {
			n.warnTick = n.at.tick + warnEvery
			n.o.Logger.Warn("rejected a Raft message", "shard", n.o.Shard, "from", in.From, "reason", err)
		}
		return false
	}
	for i, p := range in.Payloads {
		if p != nil {
			n.payloads[in.Raft.GetEntries()[i].GetIndex()] = p
		}
	}
	return true
}

// take returns the payload that came with the entry at index; the caller owns it.
func (n *inbound) take(index uint64) []byte {
	p := n.payloads[index]
	delete(n.payloads, index)
	return p
}

// done gives the payloads up that Raft had no use for.
func (n *inbound) done() {
	for _, p := range n.payloads {
		n.o.Buffers.Put(p)
	}
	clear(n.payloads)
}

// check verifies what a message says and carries before anything depends on it.
func (n *inbound) check(in *transport.Inbound) error {
	if in.Raft == nil {
		return fmt.Errorf("no message")
	}
	if err := n.checkSender(in.Raft); err != nil {
		return err
	}
	if err := n.checkClaims(in.Raft); err != nil {
		return err
	}
	if in.Raft.GetType() == raftpb.MsgPreVote {
		n.links.hearAsker(in.From)
	}
	if in.Raft.GetType() == raftpb.MsgHeartbeatResp {
		n.links.hearFollower(in.Raft)
		if !n.room.hear(in) {
			return fmt.Errorf("heartbeat response with a context of %d bytes", len(in.Raft.GetContext()))
		}
	}
	return n.checkPayloads(in)
}

// checkSender takes messages from the shard's replicas alone: those of the
// configuration that is applied here, and those that the metadata names. The first
// are known without the metadata store; the second a replica needs that is new, or
// that was away while others were replaced: a leader that it has never heard of
// brings it the configuration that names that leader.
//
// Nor is a term taken that lies out of all reach, or one of a later incarnation than this
// replica's log.
func (n *inbound) checkSender(m *raftpb.Message) error {
	from := m.GetFrom()
	if m.GetTo() != uint64(n.o.ID) || from == 0 || from == uint64(n.o.ID) {
		return fmt.Errorf("message from %d to %d at replica %d", from, m.GetTo(), n.o.ID)
	}
	if n.o.Planned != nil && !names(n.members.conf, from) && !n.o.Planned(ReplicaID(from)) {
		return fmt.Errorf("replica %d has no part in the shard", from)
	}
	if term := m.GetTerm(); term > n.at.term && term-n.at.term > termLeapMax {
		return fmt.Errorf("%v: expected a term up to %d above %d, found %d", m.GetType(), uint64(termLeapMax), n.at.term, term)
	}
	if n.at.end > 0 && LaterIncarnation(m.GetTerm(), n.at.term) {
		return fmt.Errorf("%v of term %d: the shard was rebuilt since term %d, without this replica", m.GetType(), m.GetTerm(), n.at.term)
	}
	return nil
}

// checkClaims refuses what no replica of this shard can have to say.
func (n *inbound) checkClaims(m *raftpb.Message) error {
	// Raft takes a message without a term for a local one, and believes it in any term.
	if kind := m.GetType(); m.GetTerm() == 0 && (kind == raftpb.MsgHeartbeat || kind == raftpb.MsgApp || kind == raftpb.MsgAppResp) {
		return fmt.Errorf("%v: expected a term, found none", kind)
	}
	switch m.GetType() {
	case raftpb.MsgHeartbeat:
		// A leader tells of no more than this replica has acknowledged to it.
		if m.GetCommit() > n.at.end && m.GetTerm() >= n.at.term {
			return fmt.Errorf("heartbeat: expected a commit index up to %d, found %d", n.at.end, m.GetCommit())
		}
	case raftpb.MsgAppResp, msgReceipt:
		if m.GetIndex() > n.at.end && m.GetTerm() >= n.at.term {
			return fmt.Errorf("acknowledgement: expected an index up to %d, found %d", n.at.end, m.GetIndex())
		}
	case raftpb.MsgApp:
		index, term := m.GetIndex(), m.GetLogTerm()
		for _, e := range m.GetEntries() {
			index++
			if e.GetIndex() != index || e.GetTerm() < term || e.GetTerm() > m.GetTerm() {
				return fmt.Errorf("entries: expected index %d of term %d to %d, found %d of %d", index, term, m.GetTerm(), e.GetIndex(), e.GetTerm())
			}
			term = e.GetTerm()
		}
	case raftpb.MsgHeartbeatResp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp, raftpb.MsgTimeoutNow:
	default:
		return fmt.Errorf("unexpected %v", m.GetType())
	}
	return nil
}

// checkPayloads holds every payload against its descriptor, and looks inside.
func (n *inbound) checkPayloads(in *transport.Inbound) error {
	if entries := len(in.Raft.GetEntries()); len(in.Payloads) > entries {
		return fmt.Errorf("%d payloads for %d entries: %w", len(in.Payloads), entries, ErrPayload)
	}
	for i, e := range in.Raft.GetEntries() {
		if e.GetType() != raftpb.EntryNormal || len(e.GetData()) == 0 {
			continue
		}
		d, err := ParseDescriptor(e.GetData())
		if err == nil && d.PayloadLen == 0 {
			continue
		}
		switch {
		case err != nil:
		case i >= len(in.Payloads) || in.Payloads[i] == nil:
			err = fmt.Errorf("comes without its payload: %w", ErrPayload)
		default:
			err = d.checkPayload(in.Payloads[i], n.o.payloadCRC)
		}
		if err == nil && n.o.CheckPayload != nil {
			err = n.o.CheckPayload(in.Payloads[i])
		}
		if err != nil {
			return fmt.Errorf("entry %d: %w", e.GetIndex(), err)
		}
	}
	return nil
}
