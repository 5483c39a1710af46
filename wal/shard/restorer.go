package shard

import (
	"fmt"

	"thermocline/wal"
)

// restorer puts a snapshot's state in place: the replica's own at the start (recover), the
// leader's together with its log (install), or another replica's for what the disk has lost
// (substitute). It never speaks to Raft.
//
// Rule: state machine, configuration and applied index change together, and the high
// watermark does not fall by it.
type restorer struct {
	o         *Options
	at        *standing
	st        *storage
	snapshots *snapshots
	members   *membership
	published *published
}

// recover takes what the log holds, and restores the state machine.
func (r *restorer) recover() (err error) {
	rec := r.o.Recovered
	if rec == nil {
		rec = &wal.RecoveredShard{}
	}
	r.st.hard = rec.Hard
	ptr := rec.Snapshot
	if r.at.hw, err = r.st.load(ptr.Trimmed, ptr.TrimmedTerm, rec.Entries); err != nil {
		return fmt.Errorf("recovered %w", err)
	}
	if ptr.Index > 0 {
		hw, err := r.restore(ptr.File, ptr.Index, ptr.Term)
		if r.at.stateless = Damaged(err); r.at.stateless {
			r.at.lost, r.snapshots.damaged = ptr, true
			r.o.Logger.Error("the snapshot is damaged: this replica keeps its log and its vote, and waits for another one's state", "shard", r.o.Shard, "index", ptr.Index, "reason", err)
		} else if err != nil {
			return err
		}
		r.at.hw = max(r.at.hw, hw)
		r.snapshots.pointer = ptr.Index
		r.snapshots.files.recovered(ptr.File)
	}
	if r.st.last() < ptr.Index {
		return fmt.Errorf("recovered log ends at %d, below its snapshot at %d", r.st.last(), ptr.Index)
	}
	// Rule: the commit index is not synced by itself, a snapshot is.
	r.st.hard.Commit = max(r.st.hard.Commit, ptr.Index)
	if r.st.hard.Commit > r.st.last() {
		return fmt.Errorf("recovered commit %d is beyond the log's end %d", r.st.hard.Commit, r.st.last())
	}
	return nil
}

// install makes a durable received snapshot the replica's state.
func (r *restorer) install(rs *ReceivedSnapshot) error {
	theirs, err := r.restore(rs.File, rs.Meta.Index, rs.Meta.Term)
	if err != nil {
		return err
	}
	hw, err := r.st.load(rs.Trimmed, rs.TrimmedTerm, rs.Entries)
	if err != nil {
		return err
	}
	r.o.Stats.StreamsReceived.Add(1)
	r.at.hw = max(r.at.hw, hw, min(theirs, rs.Meta.Index)) // more than that the leader tells
	r.snapshots.received = nil
	r.snapshots.timing.imageBytes = 0 // not known; the next image tells
	r.snapshots.files.replace(rs.File)
	r.published.tellHWAnew(r.at, r.o.StateMachine)
	return nil
}

// fits checks another replica's snapshot against this one's log.
// By log matching, a committed entry's index and term make all before it the same.
func (r *restorer) fits(meta SnapshotMeta) error {
	switch term, err := r.st.Term(meta.Index); {
	case r.at.failed != nil:
		return ErrStopped
	case r.at.suspended || r.snapshots.received != nil:
		return ErrBusy
	case LaterIncarnation(r.at.lost.Term, meta.Term): // no entry tells of the rebuilding
		return fmt.Errorf("it is from before the shard was rebuilt: %w", ErrMisfit)
	case err != nil || term != meta.Term || meta.Shard != r.o.Shard || meta.Index <= r.at.applied:
		return fmt.Errorf("expected an index from %d to %d, found %d of term %d: %w",
			max(r.st.trimmed, r.at.applied+1), r.st.last(), meta.Index, meta.Term, ErrMisfit)
	}
	return nil
}

// substitute takes the state of another replica's snapshot, and keeps the log.
func (r *restorer) substitute(file string, meta SnapshotMeta) error {
	if err := r.fits(meta); err != nil {
		return err
	}
	own := r.st.snap
	hw, err := r.restore(file, meta.Index, meta.Term)
	if err != nil {
		return err
	}
	r.st.snap = own // which the log still points to
	r.snapshots.timing.requested = true
	r.at.hw = max(r.at.hw, min(hw, meta.Index))
	r.published.tellHWAnew(r.at, r.o.StateMachine)
	return nil
}

// restore loads the state machine from a snapshot file, which is of that index, and
// returns the high watermark that its writer knew.
func (r *restorer) restore(file string, index, term uint64) (hw uint64, err error) {
	meta, state, err := r.o.OpenSnapshot(file)
	if err != nil {
		return 0, fmt.Errorf("open snapshot %s: %w", file, err)
	}
	defer state.Close()
	if meta.Index != index || meta.Term != term {
		return 0, fmt.Errorf("snapshot %s: expected index %d term %d, found %d, %d: %w", file, index, term, meta.Index, meta.Term, ErrSnapshot)
	}
	if err := r.o.StateMachine.Restore(state); err != nil {
		return 0, fmt.Errorf("restore snapshot %s: %w", file, err)
	}
	r.st.setSnapshot(meta.raft())
	r.members.conf = meta.raft().GetConfState()
	r.at.applied, r.at.stateless = index, false
	return meta.HW, nil
}
