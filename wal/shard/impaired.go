package shard

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"syscall"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal"
)

// A replica whose disk has lost payloads, or its snapshot, still knows each entry's index
// and term, and its vote. So it votes and acknowledges as ever, and nothing that it has
// promised is taken back (Alagappan et al., Protocol-Aware Recovery for Consensus-Based
// Storage, FAST 2018). What it cannot do is apply. Its rules:
//
//   - Apply waits at a lost payload, and tries again with each tick. It never passes over.
//   - It does not lead while it waits: the entry may be one that nobody else has, which
//     only another leader can do away with. One that a majority has, every leader has.
//   - In place of entries that nobody has any more, or of a lost snapshot, it takes the
//     state of another replica at an index that its own log has (Loan). Log and vote stay.

// Damaged tells the error of a payload or a snapshot that the disk has lost.
func Damaged(err error) bool {
	return errors.Is(err, wal.ErrCorrupt) || errors.Is(err, ErrSnapshot) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EIO)
}

// impairment is what a replica's disk has lost.
type impairment struct {
	// stateless: the snapshot was of no use at the start, and none has come since. The
	// state machine is empty, and so is the configuration.
	stateless bool
	// lost is that snapshot's pointer. A loan may be older, but the log never points to an
	// older one: that might not know all that is trimmed to be in the store.
	lost wal.SnapshotPointer
	// damaged is the last entry that lacks its payload, or 0.
	damaged uint64
}

// withholds tells a message by which a replica that cannot apply would come to lead.
func (s *standing) withholds(m *raftpb.Message, sent bool) bool {
	if s.damaged <= s.applied {
		return false
	}
	return sent && m.GetType() == raftpb.MsgPreVote || !sent && m.GetType() == raftpb.MsgTimeoutNow
}

// Loan is a snapshot that another replica has made, in a file that BeginReceive has named.
type Loan struct {
	File string
	Meta SnapshotMeta
}

// ErrLoan says that a snapshot is not of an entry that this replica's log has and needs.
var ErrLoan = errors.New("shard: the snapshot does not fit this replica's log")

// fits: by log matching, a committed entry's index and term make all before it the same.
func (l Loan) fits(c *Core) error {
	switch term, err := c.st.Term(l.Meta.Index); {
	case c.at.failed != nil:
		return ErrStopped
	case c.at.suspended || c.snapshots.received != nil:
		return ErrBusy
	case LaterIncarnation(c.at.lost.Term, l.Meta.Term): // no entry tells of the rebuilding
		return fmt.Errorf("it is from before the shard was rebuilt: %w", ErrLoan)
	case err != nil || term != l.Meta.Term || l.Meta.Shard != c.o.Shard || l.Meta.Index <= c.at.applied:
		return fmt.Errorf("expected an index from %d to %d, found %d of term %d: %w",
			max(c.st.trimmed, c.at.applied+1), c.st.last(), l.Meta.Index, l.Meta.Term, ErrLoan)
	}
	return nil
}

// Give is an input of the core: the loan's state becomes the replica's. Its file is given
// up either way; the replica writes a snapshot of its own.
func (l Loan) Give(c *Core) error {
	defer c.snapshots.files.doom(l.File)
	if err := l.fits(c); err != nil {
		return err
	}
	own := c.st.snap
	hw, err := c.restore(l.File, l.Meta.Index, l.Meta.Term)
	if err != nil {
		return err
	}
	c.st.snap = own // which the log still points to
	c.snapshots.timing.requested = true
	c.at.hw = max(c.at.hw, min(hw, l.Meta.Index))
	c.told.hw, c.told.latest = 0, false // the state machine has forgotten it
	c.told.tellHW(&c.at, c.o.StateMachine)
	c.proposals.fail(ErrUnknownFate) // nobody applies their entries here
	c.restartRaft()                  // with the loan's configuration
	return nil
}

// Borrow takes the state of another replica's snapshot in place of what this one cannot
// apply. ErrLoan: it is older than the log's start, or the log has yet to reach it.
func (r *Runner) Borrow(ctx context.Context, meta SnapshotMeta, state io.Reader) error {
	loan := Loan{Meta: meta}
	refused, err := ask(context.WithoutCancel(ctx), r, func() (err error) {
		if err = loan.fits(r.core); err == nil {
			loan.File, err = r.core.BeginReceive(meta.Index)
		}
		return err
	})
	if err != nil || refused != nil {
		return errors.Join(err, refused)
	}
	err = WriteSnapshot(r.c.FS, r.c.Dir, loan.File, meta, func(w io.Writer) error {
		_, err := io.Copy(w, state)
		return err
	})
	if err != nil {
		return err
	}
	refused, err = ask(ctx, r, func() error { return loan.Give(r.core) })
	return errors.Join(err, refused)
}

// Shed has the log trimmed now, if that rids it of the entry at index.
func (r *Runner) Shed(index uint64) {
	r.post(func() {
		if index <= r.c.Core.StateMachine.TrimmableIndex() {
			r.core.RequestSnapshot()
		}
	})
}

// Stateless tells whether the replica waits for a state, since its snapshot was damaged.
func (r *Runner) Stateless() bool { return r.stateless.Load() }

// SnapshotDamaged has the replica write its state anew, and says so, if its log still
// points to that file.
func (r *Runner) SnapshotDamaged(ctx context.Context, file string, why error) bool {
	current, _ := ask(ctx, r, func() bool {
		s := &r.core.snapshots
		if s.files.current != file || s.damaged {
			return false
		}
		r.log.Warn("a damaged snapshot is written anew", "file", file, "reason", why)
		s.damaged = true
		r.core.RequestSnapshot()
		return true
	})
	return current
}
