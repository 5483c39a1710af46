package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal"
	"thermocline/wal/transport"
)

// refuseTicks is how long, after the log had no room for entries, messages with
// payloads are dropped: Raft sends them again, and again until there is room.
const refuseTicks = 10

// appends are what is on its way to the log, in order.
//
// Leaders stop taking client data long before a log is full; a follower whose log is
// slower to be trimmed, or whose disk is smaller, can still be sent more than fits.
// Then the log refuses the append.
//
// Invariants: nobody is answered for an append before it and every earlier one are
// durable. An append is durable only if every earlier one of its generation is: the
// log keeps this (wal.Append.Generation), so that a refusal leaves what was durable
// before, whatever was under way: neither an entry that continues a refused one, nor
// a vote or commit index that rests on it.
type appends struct {
	o     *Options
	at    *standing
	table *payloadTable

	submitted []SubmitAppend // since the driver's last look
	nextID    uint64
	inflight  []*inflightAppend
	// bytes are the payload bytes submitted and not durable.
	bytes int
	// written is the hard state submitted last; stash is a newer one, which travels
	// with the next append if only its commit index is new: that alone is not worth a
	// write.
	written    wal.HardState
	stash      *wal.HardState
	hardSlab   slab[wal.HardState]
	generation uint64
	// refuseUntil: messages with payloads are dropped up to this tick.
	refuseUntil uint64
}

// inflightAppend is an append and what follows from it once it is durable.
type inflightAppend struct {
	id        uint64
	entries   []*raftpb.Entry
	lens      []uint32
	payloads  []*payload
	bytes     int
	hard      *wal.HardState
	responses []*raftpb.Message // Raft's, to itself and to peers
	received  *ReceivedSnapshot // to be installed
	own       *SnapshotTask     // written here, to be pointed to

	// Most appends have one entry, and need no memory but this.
	append     wal.Append
	entry      [1]wal.Entry
	oneLen     [1]uint32
	onePayload [1]*payload
}

// state takes a new hard state, which the next append carries.
func (s *appends) state(hard wal.HardState) {
	if s.stash == nil {
		s.stash = s.hardSlab.new()
	}
	*s.stash = hard
}

func (s *appends) voted() bool {
	return s.stash != nil && (s.stash.Term != s.written.Term || s.stash.Vote != s.written.Vote)
}

// submit sends an append on its way, unless it has nothing but a new commit index:
// that waits for the next one, or for flush. What has neither entries, nor a snapshot
// pointer, nor a change of term or vote is not synced: it only waits for the shard's
// earlier appends.
func (s *appends) submit(ia *inflightAppend, snapshot *wal.SnapshotPointer) {
	voted := s.voted()
	if len(ia.entries)+len(ia.responses) > 0 || snapshot != nil || voted {
		s.write(ia, snapshot, len(ia.entries) == 0 && snapshot == nil && !voted)
	}
}

// flush writes a commit index that still waits, so that the log's is not older than a
// tick.
func (s *appends) flush() {
	if s.stash != nil {
		s.write(&inflightAppend{}, nil, !s.voted())
	}
}

func (s *appends) write(ia *inflightAppend, snapshot *wal.SnapshotPointer, noSync bool) {
	ia.append = wal.Append{Shard: s.o.Shard, Generation: s.generation, Snapshot: snapshot, NoSync: noSync}
	a := &ia.append
	if len(ia.entries) > 0 {
		a.Entries, ia.lens, ia.payloads = ia.entry[:0], ia.oneLen[:0], ia.onePayload[:0]
	}
	if s.stash != nil {
		// The commit index may be of entries that are on their way: should the log
		// refuse them, it refuses this as well.
		a.Hard, ia.hard = s.stash, s.stash
		s.written, s.stash = *s.stash, nil
	}
	for _, e := range ia.entries {
		we := wal.Entry{Index: e.GetIndex(), Term: e.GetTerm(), Type: uint8(e.GetType()), Descriptor: e.GetData()}
		if p := s.table.get(we.Index, we.Term); p != nil {
			// add counted the append's reference already.
			s.table.release(p)
			d, _ := ParseDescriptor(we.Descriptor)
			we.Payload, we.PayloadCRC = p.buf, d.PayloadCRC
			ia.payloads = append(ia.payloads, p)
			ia.bytes += len(p.buf)
		}
		ia.lens = append(ia.lens, uint32(len(we.Payload)))
		a.Entries = append(a.Entries, we)
	}
	s.nextID++
	ia.id = s.nextID
	s.inflight = append(s.inflight, ia)
	s.bytes += ia.bytes
	s.submitted = append(s.submitted, SubmitAppend{ID: ia.id, Append: a})
}

// take returns what the log is to be given.
func (s *appends) take() []SubmitAppend {
	out := s.submitted
	s.submitted = nil
	return out
}

// answered takes the log's answer to the oldest append, and returns that; nil if id
// is another's. The log owns its payloads no longer.
func (s *appends) answered(id uint64, err error) *inflightAppend {
	if len(s.inflight) == 0 || s.inflight[0].id != id {
		return nil
	}
	ia := s.inflight[0]
	s.inflight = slices.Delete(s.inflight, 0, 1)
	s.bytes -= ia.bytes
	for _, p := range ia.payloads {
		if err == nil {
			s.table.written(p)
		} else {
			s.table.release(p)
		}
	}
	return ia
}

// abandon gives up what the log was not given yet, and will never answer.
func (s *appends) abandon() {
	given := len(s.inflight) - len(s.submitted)
	for _, ia := range s.inflight[given:] {
		s.bytes -= ia.bytes
	}
	s.inflight, s.submitted = s.inflight[:given], nil
}

// restart begins a new generation from what is durable, after the log has refused the
// rest of the last one.
func (s *appends) restart() {
	s.generation++
	s.refuseUntil = s.at.tick + refuseTicks
	s.stash = nil
}

// refuses tells whether a message comes too soon after a refusal: until all that was
// under way is answered it is any; for a while after, one that brings payloads.
func (s *appends) refuses(in *transport.Inbound) bool {
	if s.at.suspended {
		return true
	}
	if s.at.tick >= s.refuseUntil || in.Raft.GetType() != raftpb.MsgApp {
		return false
	}
	for _, p := range in.Payloads {
		if p != nil {
			return true
		}
	}
	return false
}
