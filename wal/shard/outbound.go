package shard

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

// outbound makes Raft's messages ready for the transport.
//
// Rules: each carries the high watermark, and a reference to every payload that it names,
// which whoever takes the message releases. A replica that has failed sends nothing, not even
// what it had made before.
type outbound struct {
	o         *Options
	at        *standing
	st        *storage
	table     *payloadTable
	snapshots *snapshots
	room      *logRoom
	guard     *rollbackGuard
	receipts  *receipts
	links     *links
	set       *inSync
	pace      *pace

	transfer transfer
	resends  resends
	backlogs backlogs
	messages []*transport.Message
	slab     slab[outboundMessage]
}

// outboundMessage has room for the payload of one entry, which is all that most appends have.
type outboundMessage struct {
	transport.Message
	payload [1]transport.Payload
}

// send hands a message to the transport, with the payloads that its entries
// name and our high watermark beside it.
func (ob *outbound) send(rn *node, m *raftpb.Message) {
	if ob.at.failed != nil || ob.at.withholds(m, true) || ob.guard.withholds(m) || ob.links.withholds(m) {
		return
	}
	if m.GetType() == raftpb.MsgApp {
		if first, rest := splitAppend(m); rest != nil {
			ob.send(rn, first)
			ob.send(rn, rest)
			return
		}
		m = ob.resends.filter(m)
	}
	ob.guard.sending(m)
	memory := ob.slab.new()
	out := &memory.Message
	*out = transport.Message{
		Shard: uint32(ob.o.Shard), From: uint64(ob.o.ID), To: m.GetTo(), HW: ob.at.hw, Raft: m,
	}
	switch m.GetType() {
	case raftpb.MsgSnap:
		src := ob.snapshots.stream(out.To, m.GetSnapshot().GetMetadata(), ob.st, ob.at.tick)
		if src == nil {
			rn.library().ReportSnapshot(out.To, raft.SnapshotFailure)
			return
		}
		src.open, src.table, out.Snapshot = ob.o.OpenSnapshot, ob.table, src
		ob.o.Stats.StreamsSent.Add(1)
	case raftpb.MsgApp:
		ob.receipts.ask(m)
	case raftpb.MsgHeartbeat:
		if !ob.at.latestKnown() || ob.lags(ReplicaID(out.To)) {
			m.Reject = new(true)
		}
	case raftpb.MsgHeartbeatResp:
		ob.links.tellLeader(m)
		out.Raft = ob.room.tell(m)
	case raftpb.MsgTimeoutNow:
		if ob.transfer.message != m {
			ob.transfer.message = m // handOver sends it
			return
		}
	}
	for i, e := range m.GetEntries() {
		n := payloadLen(e)
		if n == 0 {
			continue
		}
		if out.Payloads == nil {
			out.Payloads = append(memory.payload[:], make([]transport.Payload, len(m.GetEntries())-1)...)
		}
		ref := ob.table.send(e.GetIndex(), e.GetTerm(), n, ob.o.SendPinBytes)
		ref.backlog = ob.backlogs.of(ReplicaID(out.To))
		ref.backlog.sent += int64(n)
		out.Payloads[i] = ref
	}
	ob.messages = append(ob.messages, out)
}

// lags tells a follower that is not in sync. No majority rests on a learner, so without a set it judges for itself.
func (ob *outbound) lags(id ReplicaID) bool {
	judged := ob.set.kept() || slices.Contains(ob.set.members.conf.GetVoters(), uint64(id))
	return judged && !ob.pace.inSync(id, ob.set)
}

// splitAppend cuts an append after about one payload's worth of bytes, since shards take turns on a
// link by whole messages. Raft's own limit sees only descriptors. rest is nil if it is small enough.
func splitAppend(m *raftpb.Message) (first, rest *raftpb.Message) {
	entries := m.GetEntries()
	if len(entries) < 2 {
		return m, nil
	}

	bytes := 0
	for i, e := range entries {
		bytes += payloadLen(e)
		if i == 0 || bytes <= PayloadMaxBytes {
			continue
		}

		part := func(index, logTerm uint64, entries []*raftpb.Entry) *raftpb.Message {
			return &raftpb.Message{Type: m.Type, From: m.From, To: m.To, Term: m.Term, Commit: m.Commit, Index: &index, LogTerm: &logTerm, Entries: entries}
		}
		last := entries[i-1]
		return part(m.GetIndex(), m.GetLogTerm(), entries[:i:i]), part(last.GetIndex(), last.GetTerm(), entries[i:])
	}
	return m, nil
}

// sendReceipts anticipates Raft's responses to an append, if its leader has asked for that.
func (ob *outbound) sendReceipts(rn *node, responses []*raftpb.Message) {
	for _, m := range responses {
		if receipt := ob.receipts.receiptFor(m); receipt != nil {
			ob.send(rn, receipt)
		}
	}
}

// handOver lets another replica take over, if it is time. The heartbeat before it
// goes the same lane.
func (ob *outbound) handOver(rn *node, stalled bool) {
	m := ob.transfer.message
	if m == nil || ob.at.commit < ob.at.end || ob.at.hw < ob.at.end && !stalled && !ob.at.straggling.behind {
		return
	}
	ob.send(rn, &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: m.From, To: m.To, Term: m.Term, Commit: new(ob.at.commit)})
	ob.send(rn, m)
	ob.transfer.message = nil
}

// take returns the messages that were made since the last call.
func (ob *outbound) take() []*transport.Message {
	messages := ob.messages
	ob.messages = nil
	return messages
}

func releaseMessage(m *transport.Message) {
	for _, p := range m.Payloads {
		if p != nil {
			p.Release()
		}
	}
	if m.Snapshot != nil {
		m.Snapshot.Close()
	}
}

// transfer is a hand-over of leadership that was asked for.
//
// Rule: the next leader takes over when all that is under way is acknowledged, and is
// told so first; else clients that were told of the newest records would see the high
// watermark go back. Where the in-sync set is stalled, committed is enough: the next one
// may be able to record it. So it is where this replica's disk hangs, and nothing will be
// acknowledged here.
type transfer struct {
	// asked: intake stops until another replica leads, or an election timeout has
	// passed.
	asked bool
	// message lets the other replica take over; it waits for what is under way.
	message *raftpb.Message
}

// TransferLeader asks Raft to hand leadership to another replica, or to the voter
// with the longest log if to is 0 and no prompt transfer has begun. It reports whether that is under way.
func (c *Core) TransferLeader(to ReplicaID) bool {
	if !c.at.steps() || !c.at.leads() {
		return false
	}
	if to == 0 && c.outbound.transfer.asked {
		to = promptTransferee(c)
	}
	if to == 0 {
		to = successor(c.rn, func(id ReplicaID) bool { return id != c.o.ID && !c.links.unfit(id) })
	}
	if to != 0 && !c.links.unfit(to) {
		c.rn.library().TransferLeader(uint64(to))
		c.outbound.transfer.asked = c.rn.library().BasicStatus().LeadTransferee != 0
		c.advance()
	}
	return c.outbound.transfer.asked
}

// promptTransferee is the replica to which a transfer is under way, if that has all that is acknowledged. Else it is 0.
func promptTransferee(c *Core) ReplicaID {
	to := ReplicaID(c.rn.library().BasicStatus().LeadTransferee)
	if pr, _ := progress(c.rn, to); pr.RecentActive && pr.Match >= c.at.hw && !c.links.unfit(to) {
		return to
	}
	return 0
}

// Unreachable tells Raft that messages to a peer were dropped.
func (c *Core) Unreachable(to ReplicaID) {
	if c.at.steps() {
		c.rn.library().ReportUnreachable(uint64(to))
		c.advance()
	}
}
