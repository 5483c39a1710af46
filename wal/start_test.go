package wal

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"thermocline/wal/vfs"
)

// turned returns a log that has recycled a file, and whose active one has room.
func turned(t *testing.T, fs vfs.FS, o Options) (l *Log, last uint64) {
	l, _ = open(t, fs, o)
	for len(l.free) == 0 || l.active.room() < 6*blockSize {
		if last++; last == 1000 {
			t.Fatal("no file was recycled")
		}
		commit(t, l, &Append{Shard: 1, Entries: []Entry{entry(last, 1, string(make([]byte, 3000)))}, Hard: &HardState{Term: 1, Commit: last}})
		commit(t, l, &Append{Shard: 1, Snapshot: &SnapshotPointer{Index: last, Term: 1, File: "a.snap", Trimmed: last, TrimmedTerm: 1}})
		if _, err := l.Maintain(copyStep); err != nil {
			t.Fatal(err)
		}
	}
	return l, last
}

// cutFirst starts a log, cuts the power before each operation of its first commit,
// and looks at what the next start makes of it.
func cutFirst(t *testing.T, mem *vfs.Mem, o Options, a *Append, look func(before, after *RecoveredShard) error) {
	t.Helper()
	var before map[ShardID]*RecoveredShard
	var failed error
	fs := vfs.NewFaulty(mem, func(op vfs.Op) error {
		for c := uint64(0); c < 150 && op.Kind.Changes() && before != nil && failed == nil; c++ {
			l, after, err := o.open(mem.Crash(c))
			if err == nil {
				err = errors.Join(look(before[a.Shard], after[a.Shard]), l.release())
			}
			if err != nil {
				failed = fmt.Errorf("power cut %d before %v of %s: %w", c, op.Kind, op.Name, err)
			}
		}
		return nil
	})
	l, got := open(t, fs, o)
	before = got
	commit(t, l, a)
	before = nil
	if failed != nil {
		t.Fatal(failed)
	}
}

var roomyFiles = Options{FileBytes: 64 << 10, MaxBytes: 1 << 20}

// The last group says nothing but which files the log needs, and one of them is gone
// since. A start must not write over it: the group before names that file.
func TestLastGroupTellsFiles(t *testing.T) {
	for seed := range uint64(3) {
		mem := vfs.NewMem(seed)
		l, last := turned(t, mem, roomyFiles)
		for n := len(l.files); len(l.files) > n-2; {
			if err := l.recycler.emptyWhole(); err != nil {
				t.Fatal(err)
			}
		}
		l.closed = true // killed
		if err := l.release(); err != nil {
			t.Fatal(err)
		}
		cutFirst(t, mem, roomyFiles, &Append{Shard: 1, Hard: &HardState{Term: 2, Commit: last}}, func(_, _ *RecoveredShard) error { return nil })
	}
}

// A start finds a vote that only the page cache has, writes it anew, and ends in a
// power cut before the new file has its name. The next one does not find it, and so
// must no later one: the same file gets the same use number and position again.
func TestThrownAwayStaysAway(t *testing.T) {
	tried := 0
	for seed := uint64(0); tried < 3; seed++ {
		mem := vfs.NewMem(seed)
		fs := vfs.NewFaulty(mem, nil)
		l, last := turned(t, fs, roomyFiles)
		commit(t, l, &Append{Shard: 1, Hard: &HardState{Term: 2, Commit: last}})
		if err := l.Idle(); err != nil {
			t.Fatal(err)
		}
		fs.SetJudge(vfs.FailNth(1, syscall.EIO, vfs.OfKind("", vfs.OpSync)))
		vote := HardState{Term: 7, Vote: 3, Commit: last}
		if err := l.Commit([]*Append{{Shard: 1, Hard: &vote}}); !errors.Is(err, ErrFailed) {
			t.Fatal(err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		fs.SetJudge(vfs.FailNth(1, vfs.ErrInjected, vfs.OfKind(freePrefix+"*", vfs.OpRename)))
		if _, _, err := Open(fs, "wal", roomyFiles); !errors.Is(err, vfs.ErrInjected) {
			t.Fatal(err)
		}
		mem = mem.Crash(seed)
		cutFirst(t, mem, roomyFiles, &Append{Shard: 1, Hard: &HardState{Term: 8, Commit: last}}, func(before, after *RecoveredShard) error {
			if before.Hard == vote {
				return nil // it was on the disk after all
			}
			tried++
			if after.Hard == vote {
				return fmt.Errorf("found %+v, which the start before did not", after.Hard)
			}
			return nil
		})
	}
}
