package partition

import (
	"fmt"
	"slices"

	"thermocline/tiering/format"
)

// Version is the newest of the state machine's versions that this binary knows.
// Version 2 has the commands that delete and compact: Collected, MoveLogStarts,
// MarkCleaned, and CommitRun with Garbage or a run that tells its Bytes. Version 3 has
// transactions: BeginTransaction and EndTransaction. Version 4 has Copy, and the commands
// of moves. Version 5 has SetProducerExpiry, and version 6 DropSegments. Version 7 has
// share groups and Streams groups, and version 8 the coordinators' record of a share group's topics, and Close.
//
// A replica stops at an item that it does not know, and an older binary knows no
// newer ones. So brokers register with this number, and a leader proposes what is
// new only once every replica's broker knows it (Options.Known).
const Version = 8

// ImageVersion is the newest format of snapshots that this binary reads.
const ImageVersion = imageVersion

// recent tells that the run, or what is said with it, has what version 1 had not.
func (c *CommitRun) recent() bool {
	return len(c.Garbage) > 0 || recentRow(&c.Run)
}

func (d *directory) recent() bool {
	return len(d.garbage.list) > 0 || slices.ContainsFunc(d.manifest.Runs, func(r format.RunRow) bool { return recentRow(&r) })
}

func recentRow(r *format.RunRow) bool { return r.Bytes != 0 || r.Scattered != 0 }

// commandVersion is the version that has a command.
func commandVersion(cmd any) int {
	switch c := cmd.(type) {
	case *Close:
		return 8
	case *ShareWrite:
		return 7
	case *DropSegments:
		return 6
	case *SetProducerExpiry:
		return 5
	case *Copy, moveCommand:
		return 4
	case *BeginTransaction, *EndTransaction:
		return 3
	case *Collected, *MoveLogStarts, *MarkCleaned:
		return 2
	case *CommitRun:
		if c.recent() {
			return 2
		}
	}
	return 1
}

// checkVersion refuses a command that some replica may not know.
func (o *Options) checkVersion(cmd any) error {
	needs := commandVersion(cmd)
	if needs == 1 || o.Known == nil {
		return nil
	}
	if known := o.Known(); known < needs {
		return fmt.Errorf("%T: needs version %d, a replica's broker knows %d: %w", cmd, needs, known, ErrNotYetKnown)
	}
	return nil
}
