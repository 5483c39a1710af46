package shard

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal"
	"thermocline/wal/transport"
)

// SnapshotMeta is what a snapshot says about itself beside the state.
type SnapshotMeta struct {
	Shard       wal.ShardID
	Index, Term uint64
	// HW is the high watermark that the writer knew.
	HW        uint64
	ConfState *raftpb.ConfState
}

func (m SnapshotMeta) raft() *raftpb.SnapshotMetadata {
	cs := m.ConfState
	if cs == nil {
		cs = &raftpb.ConfState{}
	}
	return &raftpb.SnapshotMetadata{Index: new(m.Index), Term: new(m.Term), ConfState: cs}
}

// SnapshotTask is an image that the driver encodes off the shard's goroutine
// into a durable file (WriteSnapshot), and answers with SnapshotWritten.
type SnapshotTask struct {
	File  string
	Meta  SnapshotMeta
	Image Image
	// Trimmed is what the log need not hold once this snapshot stands: what the
	// image itself knows to be tiered, at most its index.
	Trimmed, TrimmedTerm uint64
}

// ReceivedSnapshot is a snapshot stream that has been taken in: the state in a
// durable file, the raw entries Trimmed+1..Meta.Index as staged appends that
// were submitted to the log before.
type ReceivedSnapshot struct {
	Meta                 SnapshotMeta
	File                 string
	Trimmed, TrimmedTerm uint64
	Entries              []wal.EntryMeta
	// Done is called once the snapshot is durable and restored, was not needed
	// (nil), or has failed.
	Done func(error)
	// submitted: the pointer to it is on its way to the log.
	submitted bool
}

// snapshots are the replica's own, those that it receives, and those that it sends.
//
// Rules: a snapshot's file is durable before its pointer goes to the log, and its
// pointer before the log is trimmed; what is trimmed is what the image itself knows to
// be in the store, not what is by then. A received one is acknowledged when its state,
// its raw entries and its pointer are durable together.
type snapshots struct {
	// pointer is the newest snapshot index submitted to the log: an older one never
	// follows it.
	pointer  uint64
	damaged  bool              // its file is: one of the same index may follow
	writing  *SnapshotTask     // own
	received *ReceivedSnapshot // to be installed
	timing   snapshotTiming
	files    snapshotFiles
	retries  streamRetries
	// joined is the index at which a learner was last added; no older snapshot is sent. The
	// learner may have been a voter then, and have deleted its log since: it would vote again,
	// without what it has acknowledged in between.
	joined uint64
}

// noteJoining is told of each change of replicas that is applied.
func (s *snapshots) noteJoining(change *raftpb.ConfChangeV2, index uint64) {
	for _, c := range change.GetChanges() {
		if c.GetType() == raftpb.ConfChangeAddLearnerNode {
			s.joined = index
		}
	}
}

// follows tells whether the log may point to a snapshot of that index next.
func (s *snapshots) follows(index uint64) bool {
	return index > s.pointer || s.damaged && index == s.pointer
}

// installing: the pointer of a received snapshot is on its way to the log.
func (s *snapshots) installing() bool { return s.received != nil && s.received.submitted }

// adopt takes the received snapshot that Raft has accepted, and returns the pointer to
// it: that follows the staged entries in the log, so all of it is durable together.
func (s *snapshots) adopt(snap *raftpb.SnapshotMetadata) (*wal.SnapshotPointer, error) {
	rs, index := s.received, snap.GetIndex()
	if rs == nil || rs.Meta.Index != index || rs.Meta.Term != snap.GetTerm() {
		return nil, fmt.Errorf("raft accepted snapshot %d without its stream: %w", index, ErrSnapshot)
	}
	s.pointer, s.damaged, rs.submitted = index, false, true
	return &wal.SnapshotPointer{
		Index: index, Term: rs.Meta.Term, File: rs.File, Trimmed: rs.Trimmed, TrimmedTerm: rs.TrimmedTerm,
	}, nil
}

// refused gives up the snapshot whose pointer the log has refused.
func (s *snapshots) refused(ia *inflightAppend, err error) {
	if ia.own != nil {
		s.files.doom(ia.own.File)
	}
	if ia.received != nil {
		s.received = nil
		s.files.doom(ia.received.File)
		ia.received.Done(err)
	}
}

// stream is what a peer is to be sent that needs a snapshot: the newest one's file,
// and the raw entries above what it knows to be tiered; nil if there is none for it
// now.
func (s *snapshots) stream(to uint64, meta *raftpb.SnapshotMetadata, st *storage, tick uint64) *streamSource {
	if s.files.current == "" || meta.GetIndex() != st.snap.GetIndex() || meta.GetIndex() < s.joined || !names(meta.GetConfState(), to) {
		// A replica has no use for a snapshot of before it was added.
		s.timing.requested = s.timing.requested || s.writing == nil
		return nil
	}
	ents, err := st.Entries(st.trimmed+1, meta.GetIndex()+1, 1<<62)
	if err != nil || !s.retries.due(ReplicaID(to), tick) {
		return nil
	}
	s.files.pin(s.files.current)
	return &streamSource{files: &s.files, file: s.files.current, entries: ents, trimmed: st.trimmed, trimmedTerm: st.trimmedTerm}
}

// RequestSnapshot asks for a snapshot at the next occasion, whatever it frees.
func (c *Core) RequestSnapshot() {
	c.snapshots.timing.requested = true
	c.advance()
}

// decideSnapshot starts a snapshot when it frees enough, when the budget needs
// what it frees, or on request.
func (c *Core) decideSnapshot() {
	s, at := &c.snapshots, &c.at
	if !at.steps() || s.writing != nil || s.received != nil || at.stateless || !s.follows(at.applied) {
		return
	}
	trim := min(c.o.StateMachine.TrimmableIndex(), at.applied)
	if len(c.committed.queue) > 0 { // apply waits in the middle of what Raft has handed out, and may read again
		trim = min(trim, c.rn.library().BasicStatus().Applied)
	}
	if !s.timing.due(at.tick, c.st.trimmed, trim, &c.o, c.st.bytesThrough) {
		return
	}
	if !s.timing.requested && !s.timing.pressure && s.files.pinned(s.files.current) {
		// The entries that a stream under way has yet to send would be gone,
		// and it would begin anew. The budget may need them all the same.
		s.timing.again(at.tick + 1)
		return
	}
	c.rn.library() // It must have had the entries that this snapshot trims.
	img := c.o.StateMachine.Image()
	term, err := c.st.Term(at.applied)
	if err == nil && img.Index() != at.applied {
		err = fmt.Errorf("its image is of index %d", img.Index())
	}
	if err != nil {
		c.Fail(fmt.Errorf("shard: snapshot of index %d: %w", at.applied, err))
		return
	}
	s.timing.made(at.tick, int64(img.SizeEstimate()))
	s.writing = &SnapshotTask{
		File:  s.files.next(at.applied),
		Meta:  SnapshotMeta{Shard: c.o.Shard, Index: at.applied, Term: term, HW: at.hw, ConfState: c.ConfState()},
		Image: img, Trimmed: max(trim, c.st.trimmed),
	}
	c.out.Snapshot = s.writing
}

// SnapshotWritten says that the task's file is durable: only now its pointer
// goes to the log, and only when that is durable the log is trimmed.
func (c *Core) SnapshotWritten(t *SnapshotTask, err error) {
	s := &c.snapshots
	if t != s.writing {
		return
	}
	s.writing = nil
	switch {
	case c.at.failed != nil:
		return
	case err != nil:
		c.o.Stats.SnapshotErrors.Add(1)
		c.o.Logger.Error("writing a snapshot failed", "shard", c.o.Shard, "file", t.File, "reason", err)
		s.timing.again(c.at.tick + snapshotRetryTicks)
		s.files.doom(t.File)
		return
	case !s.follows(t.Meta.Index): // a received one was faster
		s.files.doom(t.File)
		return
	}
	if t.TrimmedTerm, err = c.st.Term(t.Trimmed); err != nil {
		c.Fail(fmt.Errorf("shard: term of trimmed index %d: %w", t.Trimmed, err))
		return
	}
	s.pointer, s.damaged = t.Meta.Index, false
	c.appends.submit(&inflightAppend{own: t}, &wal.SnapshotPointer{
		Index: t.Meta.Index, Term: t.Meta.Term, File: t.File, Trimmed: t.Trimmed, TrimmedTerm: t.TrimmedTerm,
	})
	c.advance()
}

// SnapshotSent tells the outcome of a snapshot stream to a peer.
func (c *Core) SnapshotSent(to ReplicaID, err error) {
	if !c.at.steps() {
		return
	}
	s, status := &c.snapshots, raft.SnapshotFinish
	if err != nil {
		status = raft.SnapshotFailure
		s.retries.failed(to, c.at.tick)
		// It may have been too much for that replica's log: the next one is to
		// bring no entry that the store has by now.
		s.timing.requested = s.timing.requested || min(c.o.StateMachine.TrimmableIndex(), c.at.applied) > c.st.trimmed
	} else {
		s.retries.succeeded(to)
	}
	c.rn.library().ReportSnapshot(uint64(to), status)
	c.advance()
}

// BeginReceive names the file of a snapshot about to be received. It refuses
// while another is being installed: the staged entries of a second stream would
// take the place of the first one's before its pointer is durable. A driver
// takes in one stream at a time, from BeginReceive to the call of Done.
func (c *Core) BeginReceive(index uint64) (string, error) {
	if c.at.failed != nil {
		return "", ErrStopped
	}
	if c.snapshots.received != nil || c.at.suspended {
		return "", ErrBusy
	}
	return c.snapshots.files.next(index), nil
}

// StepSnapshot takes a MsgSnap whose stream has been taken in.
func (c *Core) StepSnapshot(in *transport.Inbound, rs *ReceivedSnapshot) {
	s, meta := &c.snapshots, in.Raft.GetSnapshot().GetMetadata()
	switch {
	case c.at.failed != nil:
		rs.Done(ErrStopped)
		return
	case in.Raft.GetType() != raftpb.MsgSnap || c.inbound.checkSender(in.Raft) != nil ||
		meta.GetIndex() != rs.Meta.Index || meta.GetTerm() != rs.Meta.Term || rs.Meta.Shard != c.o.Shard:
		s.files.doom(rs.File)
		rs.Done(fmt.Errorf("message and stream disagree: expected index %d, found %d: %w", meta.GetIndex(), rs.Meta.Index, ErrSnapshot))
		return
	case s.received != nil, c.at.suspended:
		s.files.doom(rs.File)
		rs.Done(ErrBusy)
		return
	}
	s.received = rs
	_ = c.rn.Step(in.Raft)
	c.advance()
	if s.received == rs && !rs.submitted {
		// Raft had no use for it.
		s.received = nil
		s.files.doom(rs.File)
		rs.Done(nil)
	}
}
