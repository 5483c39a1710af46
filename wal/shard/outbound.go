package shard

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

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
// with the longest log if to is 0. It reports whether that is under way.
func (c *Core) TransferLeader(to ReplicaID) bool {
	if !c.at.steps() || !c.at.leads() {
		return false
	}
	if to == 0 {
		to = successor(c.rn, func(id ReplicaID) bool { return id != c.o.ID && !c.room.volumeFull(id) })
	}
	if to != 0 && !c.room.volumeFull(to) {
		c.rn.TransferLeader(uint64(to))
		c.transfer.asked = c.rn.BasicStatus().LeadTransferee != 0
		c.advance()
	}
	return c.transfer.asked
}

// handOver lets another replica take over, if it is time. The heartbeat before it
// goes the same lane.
func (c *Core) handOver() {
	m := c.transfer.message
	if m == nil || c.at.commit < c.at.end || c.at.hw < c.at.end && !c.inSync.Stalled && !c.at.straggling.behind {
		return
	}
	c.send(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: m.From, To: m.To, Term: m.Term, Commit: new(c.at.commit)})
	c.send(m)
	c.transfer.message = nil
}

// send hands a message to the transport, with the payloads that its entries
// name and our high watermark beside it.
func (c *Core) send(m *raftpb.Message) {
	if c.at.failed != nil || c.at.withholds(m, true) {
		return
	}
	out := &transport.Message{
		Shard: uint32(c.o.Shard), From: uint64(c.o.ID), To: m.GetTo(), HW: c.at.hw, Raft: m,
	}
	switch m.GetType() {
	case raftpb.MsgSnap:
		src := c.snapshots.stream(out.To, m.GetSnapshot().GetMetadata(), c.st, c.at.tick)
		if src == nil {
			c.rn.ReportSnapshot(out.To, raft.SnapshotFailure)
			return
		}
		src.open, src.table, out.Snapshot = c.o.OpenSnapshot, c.table, src
		c.o.Stats.StreamsSent.Add(1)
	case raftpb.MsgHeartbeatResp:
		out.Raft = c.room.tell(m)
	case raftpb.MsgTimeoutNow:
		if c.transfer.message != m {
			c.transfer.message = m // handOver sends it
			return
		}
	}
	for i, e := range m.GetEntries() {
		n := payloadLen(e)
		if n == 0 {
			continue
		}
		if out.Payloads == nil {
			out.Payloads = make([]transport.Payload, len(m.GetEntries()))
		}
		out.Payloads[i] = c.table.send(e.GetIndex(), e.GetTerm(), n, c.o.SendPinBytes)
	}
	c.out.Messages = append(c.out.Messages, out)
}

// Unreachable tells Raft that messages to a peer were dropped.
func (c *Core) Unreachable(to ReplicaID) {
	if c.at.steps() {
		c.rn.ReportUnreachable(uint64(to))
		c.advance()
	}
}
