package shard

import (
	"fmt"
	"hash/crc32"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal"
	"thermocline/wal/vfs"
)

// emptyPerAppend bounds the empty entries of one append.
const emptyPerAppend = 1024

// commandsPerEntry bounds an entry of AppendCommands.
const commandsPerEntry = 1024

// Remains are what a log holds of a replica that does not run, and whose majority is lost.
//
// Rule: the shard is rebuilt from the whole log, not from what is known there to be
// committed. A follower learns of a commit after the client has been answered.
type Remains struct {
	Shard wal.ShardID
	wal.RecoveredShard
	// FS and Dir hold the snapshot files.
	FS  vfs.FS
	Dir string
	// ReadPayload reads an entry's payload from the log; Append makes an append durable.
	ReadPayload func(index, term uint64) ([]byte, error)
	Append      func(*wal.Append) error
}

// End is the last entry of the log.
func (r *Remains) End() (index, term uint64) {
	if n := len(r.Entries); n > 0 {
		return r.Entries[n-1].Index, r.Entries[n-1].Term
	}
	return r.Snapshot.Index, r.Snapshot.Term
}

// Replay brings an empty state machine to the end of the log, and changes nothing.
func (r *Remains) Replay(sm StateMachine) error {
	if r.Snapshot.Index == 0 {
		return fmt.Errorf("the replica has not received the shard's state yet: %w", ErrSnapshot)
	}
	_, state, err := OpenSnapshot(r.FS, r.Dir, r.Snapshot.File)
	if err != nil {
		return err
	}
	defer state.Close()
	if err := sm.Restore(state); err != nil {
		return fmt.Errorf("snapshot %s: %w", r.Snapshot.File, err)
	}
	return r.ReplayFrom(sm, r.Snapshot.Index, r.Snapshot.Term)
}

// ReplayFrom is Replay for a state machine that has applied an entry which the log has too,
// on whichever replica. Of the payloads up to there it checks those that the store lacks in
// the end; damage to the others costs nothing.
func (r *Remains) ReplayFrom(sm StateMachine, index, term uint64) error {
	if own, ok := r.termOf(index); !ok || own != term {
		return fmt.Errorf("the log has no entry %d of term %d: %w", index, term, ErrSnapshot)
	}
	before, after := r.Entries[:index-r.Snapshot.Trimmed], r.Entries[index-r.Snapshot.Trimmed:]
	for _, e := range after {
		if err := r.replay(e, sm); err != nil {
			return fmt.Errorf("entry %d of term %d: %w", e.Index, e.Term, err)
		}
	}
	tiered := sm.TrimmableIndex()
	for _, e := range before {
		if e.Index <= tiered {
			continue
		}
		if _, _, err := r.read(e); err != nil {
			return fmt.Errorf("entry %d of term %d: %w", e.Index, e.Term, err)
		}
	}
	return nil
}

// Shorten gives up the entries from the first one after the snapshot that cannot be read. The log
// keeps them until Rebuild.
func (r *Remains) Shorten() {
	for i, e := range r.Entries {
		if e.Index <= r.Snapshot.Index {
			continue
		}
		if _, _, err := r.read(e); err != nil {
			r.Entries, r.Hard.Commit = r.Entries[:i], min(r.Hard.Commit, e.Index-1)
			return
		}
	}
}

// termOf is the term of an entry of the log, or of the last that was trimmed.
func (r *Remains) termOf(index uint64) (term uint64, ok bool) {
	switch trimmed := r.Snapshot.Trimmed; {
	case index == trimmed:
		return r.Snapshot.TrimmedTerm, true
	case index > trimmed && index-trimmed <= uint64(len(r.Entries)):
		return r.Entries[index-trimmed-1].Term, true
	}
	return 0, false
}

// read returns what an entry carries, checked.
func (r *Remains) read(e wal.EntryMeta) (d Descriptor, payload []byte, err error) {
	if raftpb.EntryType(e.Type) == raftpb.EntryNormal && len(e.Descriptor) > 0 {
		d, err = ParseDescriptor(e.Descriptor)
	}
	if d.PayloadLen > 0 {
		if payload, err = r.ReadPayload(e.Index, e.Term); err == nil {
			err = d.CheckPayload(payload)
		}
	}
	return d, payload, err
}

func (r *Remains) replay(e wal.EntryMeta, sm StateMachine) error {
	d, payload, err := r.read(e)
	switch {
	case err != nil:
		return err
	case d.Term != e.Term: // as Core.apply
		sm.SkipEntry(e.Index, e.Term)
		return nil
	}
	return sm.Apply(Applied{Index: e.Index, Term: e.Term, Kind: d.Kind, TimeUnixMilli: d.TimeUnixMilli, Payload: payload}, func(int, any, error) {})
}

// Rebuild makes self the only voter of the shard, from term on, with the state that Replay
// has made. Empty entries take the log beyond its end, and beyond the index above. After an
// error or a crash the replica must not run before it was rebuilt again.
func (r *Remains) Rebuild(sm StateMachine, self ReplicaID, term, above uint64) error {
	pointer, tiered := r.Snapshot, sm.TrimmableIndex()
	if at, ok := r.termOf(tiered); ok { // payloads up to there may be damaged
		pointer.Trimmed, pointer.TrimmedTerm = tiered, at
	}
	index, _ := r.End()
	for last := max(index, above) + 1; index < last; {
		a := &wal.Append{Shard: r.Shard}
		for range min(last-index, emptyPerAppend) {
			index++
			a.Entries = append(a.Entries, wal.Entry{Index: index, Term: term})
			sm.SkipEntry(index, term)
		}
		a.Hard = &wal.HardState{Term: term, Commit: index}
		if err := r.Append(a); err != nil {
			return err
		}
	}
	pointer.Index, pointer.Term, pointer.File = index, term, SnapshotName(r.Shard, index, 0)
	meta := SnapshotMeta{Shard: r.Shard, Index: index, Term: term, HW: index, ConfState: &raftpb.ConfState{Voters: []uint64{uint64(self)}}}
	if err := WriteSnapshot(r.FS, r.Dir, pointer.File, meta, sm.Image().Encode); err != nil {
		return err
	}
	return r.Append(&wal.Append{Shard: r.Shard, Snapshot: &pointer})
}

// Replace is Rebuild with a state from elsewhere, which takes the place of the whole log.
func (r *Remains) Replace(f First, self ReplicaID) error {
	a, _, err := InitialSnapshot(r.FS, r.Dir, r.Shard, []uint64{uint64(self)}, f)
	if err != nil {
		return err
	}
	return r.Append(a)
}

// A shard that is rebuilt from a survivor, or restored from the store, goes on as another
// incarnation: its log need not continue what other replicas have committed. Every
// message and record carries the incarnation in its term, which leaps by more elections
// than any replica can have missed.
const (
	incarnationTerms = 1_000_000
	incarnationLeap  = incarnationTerms / 2
)

// FirstTerm is the term with which an incarnation begins.
func FirstTerm(incarnation uint32) uint64 { return uint64(incarnation) * incarnationTerms }

// IncarnationOf is the inverse of FirstTerm.
func IncarnationOf(term uint64) uint32 { return uint32(term / incarnationTerms) }

// NextIncarnation is the first one that is later than term, and than all terms that a
// majority may have gone through since.
func NextIncarnation(term uint64) uint32 {
	return IncarnationOf(term+incarnationLeap+incarnationLeap/2) + 1
}

// LaterIncarnation tells whether term is of a later incarnation than the term own.
func LaterIncarnation(term, own uint64) bool { return term > own && term-own >= incarnationLeap }

// AppendCommands follows Rebuild, which has brought sm to the entry index of term. It appends small
// commands, which the shard applies before any other when it runs. Those that sm refuses are
// left out. sm is of no use afterwards.
func (r *Remains) AppendCommands(sm StateMachine, index, term uint64, nowUnixMilli int64, commands []any) error {
	ticket := uint64(0)
	for some := range slices.Chunk(commands, commandsPerEntry) {
		var payload []byte
		for _, c := range some {
			ticket++
			payload, _ = sm.Prepare(c, term, ticket, nowUnixMilli, payload)
		}
		if len(payload) == 0 {
			continue
		}
		index++
		d := Descriptor{
			Kind: KindItems, Term: term, ID: PayloadID{Seq: index}, TimeUnixMilli: nowUnixMilli,
			PayloadLen: uint32(len(payload)), PayloadCRC: crc32.Checksum(payload, castagnoli),
		}
		entry := wal.Entry{Index: index, Term: term, Descriptor: d.Append(nil), Payload: payload, PayloadCRC: d.PayloadCRC}
		if err := r.Append(&wal.Append{Shard: r.Shard, Entries: []wal.Entry{entry}}); err != nil {
			return err
		}
	}
	return nil
}
