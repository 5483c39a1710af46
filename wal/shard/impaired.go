package shard

import (
	"errors"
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
//     state of another replica at an index that its own log has (Substitute). Log and vote stay.

// Damaged tells the error of a payload or a snapshot that the disk has lost.
func Damaged(err error) bool {
	return errors.Is(err, wal.ErrCorrupt) || errors.Is(err, ErrSnapshot) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EIO)
}

// impairment is what a replica's disk has lost.
type impairment struct {
	// stateless: the snapshot was of no use at the start, and none has come since. The
	// state machine is empty, and so is the configuration.
	stateless bool
	// lost is that snapshot's pointer. A substitute may be older, but the log never points to an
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

// ErrMisfit says that a snapshot is not of an entry that this replica's log has and needs.
var ErrMisfit = errors.New("shard: the snapshot does not fit this replica's log")

// Substitute makes the state of another replica's snapshot this one's. The file, which
// BeginReceive has named, is given up either way; the replica writes a snapshot of its own.
func (c *Core) Substitute(file string, meta SnapshotMeta) error {
	defer c.snapshots.files.doom(file)
	if err := c.restorer.substitute(file, meta); err != nil {
		return err
	}
	c.proposals.fail(ErrUnknownFate) // nobody applies their entries here
	c.restartRaft()                  // with the snapshot's configuration
	return nil
}

// Stateless tells whether the replica waits for a state, since its snapshot was damaged.
func (r *Runner) Stateless() bool { return r.stateless.Load() }
