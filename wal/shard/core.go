package shard

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal"
	"thermocline/wal/transport"
)

const (
	// entriesPerMessage bounds a MsgApp: 8 payloads of at most 1 MiB each.
	entriesPerMessage = 8
	// inflightEntries bounds the entries that a follower has not confirmed, in however many MsgApps. It confirms
	// after its sync, and acks from memory wait while the bound is reached.
	inflightEntries = 32 * entriesPerMessage
	// descriptorWire is a descriptor entry's protobuf size, rounded up: what
	// Raft's own byte limits see of an entry.
	descriptorWire = 80
	// applyingEntriesMax bounds the entries that Raft hands out for apply at a time.
	applyingEntriesMax = 64
)

// Core is one shard replica as a pure step machine around raft.RawNode: no
// clock, no goroutine, no I/O (but Options.OpenSnapshot). Inputs are method
// calls; what they cause collects in the Outbox, which the driver takes after
// each input and carries out: appends in order, messages in any order. One
// goroutine calls all methods; only View may be called from anywhere.
//
// Core itself only sequences. What each step must keep is written at the type that
// it belongs to: standing, proposals, appends, committed, reads, snapshots, membership,
// inSync, receipts, inbound, outbound, restorer.
//
// The way of an entry, on the leader:
//
//  1. Propose: the state machine prepares commands on top of all that is under way,
//     not only of what is applied: else entries would have to wait for each other.
//     The price is that the loss of one spoils those behind it (proposals.draining).
//  2. offer: Raft gets the descriptor. handle, bind: it says at which index the entry
//     stands, and only then has the payload a name that all replicas share.
//  3. submit and send: the payload goes to the log and to the followers at the same
//     time. One after the other would be simpler, and each ack two disks' time late.
//  4. AppendDone: the log has it, and every earlier one. Only now Raft hears its own
//     answers to it; told when they were written, it would count on a copy that a
//     power cut takes away. acks=1 is answered here.
//  5. Committed, by a majority's answers: apply gives it to the state machine, which
//     checks all again. What it says is the outcome, not what it said to Propose.
//  6. settle: acks=all is answered when the acknowledgement bound has passed the
//     entry. Committed alone is not enough: until a new leader has applied an entry of
//     its own term, it does not know what earlier leaders have told their clients;
//     and with an in-sync set every member must have it.
//  7. Later its data is in the object store. Then, in this order: a snapshot that knows
//     so is written, its pointer is durable, the log is trimmed.
//
// A follower's entries come with Step, which checks them first, and go the same way
// from bind on. What can go wrong: the proposal is lost, another leader's entry takes
// its index (overwrite), the log has no room (restartRaft), the replica fails (Fail).
// Each ends in exactly one answer for every waiter.
type Core struct {
	o         Options
	at        standing
	published published
	rn        *node
	st        *storage
	table     *payloadTable

	clock      raftClock
	inbound    inbound
	outbound   outbound
	proposals  proposals
	appends    appends
	committed  committed
	reads      reads
	snapshots  snapshots
	members    membership
	inSync     inSync
	restorer   restorer
	room       logRoom
	guard      rollbackGuard
	receipts   receipts
	links      links
	pace       pace
	quiescence quiescence
	out        Outbox
}

// Outbox is what the driver must do next. Appends go to the log in order, each
// answered by AppendDone; a payload reference in a message is released by who
// sends or drops it.
type Outbox struct {
	Appends  []SubmitAppend
	Messages []*transport.Message
	// Loads are payloads to read from the log for apply: PayloadLoaded answers.
	Loads []PayloadLoad
	// Snapshot is an image to write (WriteSnapshot, then SnapshotWritten).
	Snapshot *SnapshotTask
	// Record is an in-sync set to be put in force: Recorded answers.
	Record *InSyncRecord
	// Remove names snapshot files that nothing refers to any more.
	Remove []string
	// Leadership is set when it changed.
	Leadership *Leadership
}

// SubmitAppend is an append for the log; the driver sets Append.Done so that
// AppendDone(ID, err) is called on the core's goroutine.
type SubmitAppend struct {
	ID     uint64
	Append *wal.Append
}

// PayloadLoad names an entry whose payload apply waits for.
type PayloadLoad struct{ Index, Term uint64 }

// NewCore starts a replica from what the log recovered. The state machine must
// be empty; it is restored from the recovered snapshot.
func NewCore(o Options) (*Core, error) {
	o.defaults()
	c := &Core{o: o, at: standing{tick: 1}, st: &storage{}}
	c.table = newPayloadTable(o.Buffers, o.CacheBytes, o.ReadPayload)
	c.room = logRoom{o: &c.o, at: &c.at}
	c.inbound = inbound{o: &c.o, at: &c.at, members: &c.members, room: &c.room, links: &c.links, payloads: map[uint64][]byte{}}
	c.proposals = newProposals(&c.o, &c.at, &c.room)
	c.appends = appends{o: &c.o, at: &c.at, table: c.table, generation: 1}
	c.members.conf = &raftpb.ConfState{}
	c.inSync = inSync{o: &c.o, at: &c.at, members: &c.members, room: &c.room, pace: &c.pace}
	c.quiescence.core = c
	c.pace = newPace(&c.o, &c.at, &c.links)
	c.snapshots.files.shard = o.Shard
	c.outbound = outbound{o: &c.o, at: &c.at, st: c.st, table: c.table, snapshots: &c.snapshots, room: &c.room, guard: &c.guard, receipts: &c.receipts}
	c.outbound.links, c.outbound.set, c.outbound.pace = &c.links, &c.inSync, &c.pace
	c.outbound.backlogs = backlogs{pace: &c.pace, set: &c.inSync, uncommitted: &c.proposals.bytes}
	c.links = links{o: &c.o, at: &c.at, room: &c.room, members: &c.members}
	c.receipts = receipts{at: &c.at, room: &c.room, members: &c.members, set: &c.inSync}
	c.guard = rollbackGuard{o: &c.o, at: &c.at, st: c.st}
	c.restorer = restorer{o: &c.o, at: &c.at, st: c.st, snapshots: &c.snapshots, members: &c.members, published: &c.published}
	err := c.restorer.recover()
	if err == nil {
		err = c.beginRaft()
	}
	if err != nil {
		return nil, fmt.Errorf("shard %d replica %d: start: %w", o.Shard, o.ID, err)
	}
	c.published.tellHW(&c.at, o.StateMachine)
	return c, nil
}

// beginRaft makes Raft's node over the storage, with everything up to the applied
// index applied.
func (c *Core) beginRaft() (err error) {
	msgSize := uint64(entriesPerMessage * descriptorWire)
	c.rn, err = newNode(c, &raft.Config{
		ID: uint64(c.o.ID), ElectionTick: c.o.ElectionTicks, HeartbeatTick: c.o.HeartbeatTicks,
		Applied: c.at.applied, AsyncStorageWrites: true,
		MaxSizePerMsg: msgSize, MaxCommittedSizePerReady: applyingEntriesMax * descriptorWire,
		MaxUncommittedEntriesSize: c.o.RaftUncommittedBytes,
		MaxInflightMsgs:           inflightEntries, MaxInflightBytes: inflightEntries * descriptorWire,
		CheckQuorum: true, PreVote: true, ReadOnlyOption: raft.ReadOnlySafe,
		DisableProposalForwarding: true, StepDownOnRemoval: true,
		Logger: raftLogger{c.o.Logger},
	})
	if err != nil {
		return fmt.Errorf("raft: %w", err)
	}
	hard := c.st.hard
	c.appends.written = hard
	c.at.term, c.at.vote, c.at.commit = hard.Term, hard.Vote, hard.Commit
	c.at.role, c.at.lead, c.at.end = raft.StateFollower, 0, c.st.last()
	return nil
}

// Tick advances Raft's time by one tick.
func (c *Core) Tick() {
	if c.at.failed != nil {
		return
	}
	c.quiescence.countSkipped()
	c.at.tick++
	if c.at.leads() {
		c.at.ledAt = c.at.tick
	}
	if c.at.suspended {
		return
	}
	tick := c.at.tick
	c.clock.tick(c.rn, &c.o, &c.at, c.members.conf.GetVoters())
	if c.outbound.transfer.asked && c.rn.library().BasicStatus().LeadTransferee == 0 {
		c.outbound.transfer = transfer{}
	}
	c.members.pause(c.rn, tick, c.st.last(), c.o.ElectionTicks)
	if c.pace.tick(c.rn, c.members.voters(), &c.inSync, c.clock.late) {
		c.published.again = true
	}
	if c.inSync.tick(c.rn, c.clock.late) {
		c.published.again = true
	}
	c.outbound.backlogs.tick()
	if c.outbound.backlogs.room() <= 0 {
		c.o.Stats.LinkWaits.Add(1)
	}
	c.at.commitLag.measure(c.at.commit, min(c.at.commit+1, c.at.end), tick)
	c.at.straggling.tick(&c.at, c.st.last(), straggleTimeouts*c.o.ElectionTicks+c.clock.late)
	c.guard.tick()
	c.proposals.tick()
	c.appends.flush()
	c.committed.stuck = false
	if c.o.CacheTicks > 0 && tick > c.o.CacheTicks {
		c.table.evict(tick - c.o.CacheTicks)
	}
	c.advance()
	if c.at.leads() && c.at.straggling.behind && !c.outbound.transfer.asked {
		c.o.Logger.Warn("this broker's disk is slower than those of its followers: it transfers the shard's leadership", "shard", c.o.Shard)
		c.TransferLeader(0)
	}
	if c.at.steps() && c.links.tick() {
		c.o.Logger.Warn("the shard's followers get this broker's heartbeats, but not its entries: it leaves the leadership to them", "shard", c.o.Shard)
		c.restartRaft()
	}
}

// Propose takes proposals in order, packs their commands into payloads, and
// proposes those. Whoever cannot be taken is answered at once.
func (c *Core) Propose(ps []*Proposal, nowUnixMilli int64) {
	c.proposals.pack(ps, nowUnixMilli, c.offer)
	c.advance()
}

// offer proposes an entry to Raft.
func (c *Core) offer(e *pending) {
	var err error
	if e.change != nil {
		err = c.rn.library().ProposeConfChange(e.change)
	} else {
		err = c.rn.Propose(e.desc)
	}
	if err == nil {
		c.proposals.offered(e)
		c.receipts.expect(e)
		return
	}
	if !errors.Is(err, raft.ErrProposalDropped) {
		c.o.Logger.Warn("raft refused a proposal", "shard", c.o.Shard, "reason", err)
	}
	c.proposals.drop(e)
}

// Intake tells whether Propose would take a proposal now. If not, the driver keeps
// proposals queued while refusal is nil: intake is stopped for flow control, a transfer
// or a drain. With a refusal they have no prospect on this replica, which does not lead
// or is out of service.
func (c *Core) Intake() (open bool, refusal error) {
	if !c.at.leads() {
		return false, c.at.refusal()
	}
	return c.proposals.refusal() == nil && !c.outbound.transfer.asked && c.at.tick >= c.members.pausedUntil &&
		c.proposals.entries < c.o.UncommittedEntries && c.proposals.bytes < c.o.UncommittedBytes, nil
}

// advance handles everything that Raft has ready, then settles what follows
// from it: high watermark, waiters, reads, snapshots.
func (c *Core) advance() {
	before := c.at.leadership()
	for c.at.steps() {
		if c.rn.HasReady() {
			c.handle(c.rn.Ready())
			continue
		}
		if c.applyCommitted() {
			continue
		}
		promotion := c.members.promotion(c.rn, &c.at, &c.inSync)
		if promotion == nil || c.outbound.transfer.asked || c.proposals.refusal() != nil {
			break
		}
		c.o.Stats.Promotions.Add(1)
		c.changeReplicas(promotion)
	}
	c.settle()
	c.outbound.handOver(c.rn, c.inSync.Stalled)
	if now := c.at.leadership(); now != before || c.published.again {
		c.published.again = false
		c.out.Leadership = new(now)
	}
}

// handle takes what Raft has ready. Entries get their payloads before any message
// that brings them to somebody leaves.
func (c *Core) handle(rd raft.Ready) {
	if !raft.IsEmptyHardState(rd.HardState) {
		c.at.term, c.at.vote, c.at.commit = rd.GetTerm(), rd.GetVote(), rd.GetCommit()
		c.appends.state(wal.HardState{Term: c.at.term, Vote: c.at.vote, Commit: c.at.commit})
	}
	if rd.SoftState != nil {
		c.changeRole(rd.RaftState, rd.Lead)
	}
	if err := c.bind(rd.Entries); err != nil {
		c.Fail(err)
		return
	}
	for _, m := range rd.Messages {
		switch m.GetTo() {
		case raft.LocalAppendThread:
			ia := &inflightAppend{entries: rd.Entries, responses: m.GetResponses()}
			m.Responses = nil // They may lie in the block before that of m, so each block would keep all earlier ones in memory.
			var pointer *wal.SnapshotPointer
			if !raft.IsEmptySnap(rd.Snapshot) {
				var err error
				if pointer, err = c.snapshots.adopt(rd.Snapshot.GetMetadata()); err != nil {
					c.Fail(err)
					return
				}
				ia.received, c.at.end = c.snapshots.received, pointer.Index
				c.overwrite(0) // what the replica had of the log is void
			}
			c.appends.submit(ia, pointer)
			c.outbound.sendReceipts(c.rn, ia.responses)
		case raft.LocalApplyThread:
			c.committed.queue = append(c.committed.queue, m)
		default:
			c.outbound.send(c.rn, m)
		}
	}
	for _, rs := range rd.ReadStates {
		c.reads.confirmed(rs.RequestCtx, max(rs.Index, c.at.answeredEarly))
		c.reads.ask(c.rn, c.o.Stats)
	}
}

// changeRole takes who leads now. At the end of a leadership what is prepared has no
// future; waiters whose entries are in the log learn their fate when their index is
// applied, or that it is unknown (proposals.tick).
func (c *Core) changeRole(role raft.StateType, lead uint64) {
	led := c.at.role == raft.StateLeader
	c.at.role, c.at.lead = role, lead
	c.quiescence.heard()
	c.published.again = true
	c.published.tellLead(&c.at, c.o.Publish)
	if led == (role == raft.StateLeader) {
		return
	}
	c.at.firstOwn, c.at.answeredEarly = 0, 0
	if led {
		c.outbound.transfer, c.members.change = transfer{}, change{}
		c.proposals.draining = false
		c.reads.fail(ErrNotLeader)
	}
	c.o.StateMachine.ResetProposed()
}

// bind gives new entries their payloads: ours by payload id, whose waiters learn the
// index, a leader's from the message that brought them.
func (c *Core) bind(entries []*raftpb.Entry) error {
	if len(entries) == 0 {
		return nil
	}
	c.overwrite(entries[0].GetIndex())
	for _, e := range entries {
		index, term := e.GetIndex(), e.GetTerm()
		if e.GetType() != raftpb.EntryNormal {
			if _, by, ok := parseChange(e); ok {
				c.proposals.bind(by.id, index)
			}
			continue
		}
		if len(e.GetData()) == 0 {
			if c.at.role == raft.StateLeader && c.at.firstOwn == 0 && term == c.at.term {
				c.at.firstOwn = index
			}
			continue
		}
		d, err := ParseDescriptor(e.GetData())
		if err != nil {
			return fmt.Errorf("entry %d term %d: %w", index, term, err)
		}
		c.at.hw = max(c.at.hw, d.HW)
		payload := c.proposals.bind(d.ID, index)
		if payload == nil {
			payload = c.inbound.take(index)
		}
		if payload != nil {
			c.table.add(index, term, payload, c.at.tick)
		} else if d.PayloadLen > 0 {
			return fmt.Errorf("entry %d term %d is ready without its payload: %w", index, term, ErrPayload)
		}
	}
	c.at.end = entries[len(entries)-1].GetIndex()
	c.proposals.dropUnbound()
	return nil
}

// overwrite drops the payloads that a new suffix replaces, and tells the waiters of
// the old one.
func (c *Core) overwrite(from uint64) {
	c.table.truncate(from)
	if c.at.role != raft.StateLeader {
		c.proposals.overwritten(from)
	}
}

// AppendDone says that append id is durable, or why it never will be. Appends
// are answered in order.
func (c *Core) AppendDone(id uint64, err error) {
	ia := c.appends.answered(id, err)
	if ia == nil {
		c.Fail(fmt.Errorf("shard: append %d answered out of order", id))
		return
	}
	if c.at.failed != nil {
		return
	}
	if errors.Is(err, wal.ErrFull) {
		// So will be all that is under way: to the others it is as if their messages
		// had been lost.
		if !c.at.suspended {
			c.o.Logger.Warn("the log is full: new entries are rejected until space is freed", "shard", c.o.Shard, "replica", c.o.ID, "last", c.st.last())
			c.o.Stats.LogRefused.Add(1)
		}
		c.at.suspended = true
		if len(ia.entries) > 0 {
			c.table.truncate(ia.entries[0].GetIndex())
		}
		c.snapshots.refused(ia, err)
		err = nil
	} else if err == nil {
		err = c.makeStable(ia)
	}
	switch {
	case err != nil:
		c.Fail(fmt.Errorf("shard: storage append: %w", err))
	case !c.at.suspended:
		c.table.evict(0)
		for _, m := range ia.responses {
			if m.GetTo() != uint64(c.o.ID) {
				c.outbound.send(c.rn, m)
			} else if !c.guard.withholds(m) { // its own vote and acknowledgement
				_ = c.rn.Step(m)
			}
		}
		if ia.received != nil {
			ia.received.Done(nil)
		}
		c.advance()
	default:
		c.restartRaft()
	}
}

// makeStable makes a durable append part of Raft's storage.
func (c *Core) makeStable(ia *inflightAppend) error {
	if ia.hard != nil {
		c.st.hard = *ia.hard
	}
	if ia.received != nil {
		if err := c.restorer.install(ia.received); err != nil {
			return err
		}
	}
	if t := ia.own; t != nil {
		c.o.Stats.Snapshots.Add(1)
		c.st.setSnapshot(t.Meta.raft())
		c.st.trim(t.Trimmed)
		c.table.trim(t.Trimmed)
		c.snapshots.files.replace(t.File)
	}
	if err := c.st.append(ia.entries, ia.lens); err != nil {
		return err
	}
	for _, e := range ia.entries {
		c.proposals.synced(e.GetIndex(), e.GetTerm())
	}
	return nil
}

// restartRaft lets Raft begin again from what is durable, as a restart of the
// broker would: the entries that were refused, and promises that rested on
// them, were never made to anybody. While appends are under way it is put off until
// the last is answered.
func (c *Core) restartRaft() {
	if c.at.suspended = len(c.appends.inflight) > 0; c.at.suspended {
		return
	}
	c.snapshots.pointer = max(c.st.snap.GetIndex(), c.at.lost.Index)
	c.snapshots.timing.again(c.at.tick)
	c.committed = committed{}
	// What is applied was committed, whether or not the log was told.
	c.st.hard.Commit = max(c.st.hard.Commit, c.at.applied)
	c.st.conf = c.members.conf
	c.appends.restart()
	c.changeRole(raft.StateFollower, 0)
	if err := c.beginRaft(); err != nil {
		c.Fail(err)
		return
	}
	c.overwrite(c.st.last() + 1)
	c.advance()
}

// settle draws the consequences of everything that happened.
func (c *Core) settle() {
	sm := c.o.StateMachine
	c.pace.follow()
	c.inSync.follow()
	c.published.tellLead(&c.at, c.o.Publish)
	c.at.hw = c.at.ackBound(c.inSync.gate(c.rn))
	if r := c.inSync.due(c.rn); r != nil {
		c.out.Record = r
	}
	c.published.tellHW(&c.at, sm)
	c.proposals.acknowledge(c.at.hw)
	c.receipts.prune()
	if c.proposals.drained() {
		sm.ResetProposed()
	}
	c.reads.answer(min(c.at.applied, c.at.hw))
	c.decideSnapshot()
}

// Fail takes the replica out of service: because an invariant is broken, because its
// log has failed, of which a shard without appends would not hear, or because it is
// closed (ErrStopped). Every waiter is answered. It neither ticks nor sends nor answers
// Raft any more, so that a leader is deposed by its followers.
func (c *Core) Fail(err error) {
	if c.at.failed != nil {
		return
	}
	if !errors.Is(err, ErrStopped) { // a replica that is closed is no news
		c.o.Logger.Error("a shard's replica has failed, and is out of service", "shard", c.o.Shard, "replica", c.o.ID, "reason", err)
	}
	c.at.failed, c.at.role, c.at.lead, c.at.firstOwn = err, raft.StateFollower, 0, 0
	c.published.tellLead(&c.at, c.o.Publish)
	for _, m := range c.outbound.take() {
		releaseMessage(m)
	}
	now := c.at.leadership()
	c.out = Outbox{Leadership: &now}
	c.appends.abandon()
	c.committed = committed{}
	if rs := c.snapshots.received; rs != nil {
		c.snapshots.received = nil
		rs.Done(err)
	}
	c.reads.fail(ErrStopped)
	c.proposals.fail(fmt.Errorf("%w: %w", ErrUnknownFate, err))
	c.settle()
}

// TakeOutbox returns what the inputs since the last call have caused.
func (c *Core) TakeOutbox() Outbox {
	out := c.out
	out.Appends, out.Messages, out.Remove = c.appends.take(), c.outbound.take(), c.snapshots.files.removable()
	out.Loads, c.committed.loads = c.committed.loads, nil
	c.out = Outbox{}
	return out
}

// recycle gives the core back the memory of the outbox that was taken last, once the driver has carried it out.
func (out *Outbox) recycle(c *Core) {
	if c.appends.submitted == nil && c.outbound.messages == nil {
		clear(out.Appends)
		clear(out.Messages)
		c.appends.submitted, c.outbound.messages = out.Appends[:0], out.Messages[:0]
	}
}

// Leadership tells who leads, and whether this replica may take requests.
func (c *Core) Leadership() Leadership { return c.at.leadership() }

// Applied is the last applied index.
func (c *Core) Applied() uint64 { return c.at.applied }

// Failed is why the replica is out of service, or nil.
func (c *Core) Failed() error { return c.at.failed }

// View returns the payload of a live entry: from the tail cache, else read
// from the log. Any goroutine may call it.
func (c *Core) View(index, term uint64) (PayloadView, error) {
	v, err := c.table.view(index, term)
	if err != nil {
		return nil, err
	}
	return v, nil
}
