package wal

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"thermocline/wal/vfs"
)

var crashSeeds = flag.Int("crash.seeds", 4, "scripts that the crash tests run")

// crashEverywhere runs a script and crashes it before every operation that
// changes the disk, with several outcomes each: every acked append is there,
// nothing is invented, and recovery finds the same again.
func crashEverywhere(seed uint64, groups int, o Options) error {
	mem := vfs.NewMem(seed)
	h := &history{states: []model{{}}}
	var failed error
	faulty := vfs.NewFaulty(mem, func(op vfs.Op) error {
		if failed != nil || !op.Kind.Changes() {
			return nil
		}
		for c := range uint64(3) {
			// Crash at the write too: Mem tears what the next sync would save.
			if _, err := h.verify(mem.Crash(uint64(op.N)*10+c), c, o); err != nil {
				failed = fmt.Errorf("seed %d, crash %d before %v of %s (operation %d): %w", seed, c, op.Kind, op.Name, op.N, err)
				return nil
			}
		}
		return nil
	})
	l, _, err := o.open(faulty)
	if err != nil {
		return err
	}
	if err := errors.Join(h.play(l, newScript(seed), groups), failed); err != nil {
		return err
	}
	if err := errors.Join(l.Close(), failed); err != nil {
		return err
	}
	if _, err := h.verify(mem.Crash(0), 0, o); err != nil {
		return fmt.Errorf("seed %d, after close: %w", seed, err)
	}
	return nil
}

func TestCrashBeforeEveryOperation(t *testing.T) {
	for seed := range uint64(*crashSeeds) {
		if err := crashEverywhere(seed, 60, smallFiles); err != nil {
			t.Fatal(err)
		}
	}
}

// lives plays a script through several lives, long and short: each starts from what
// the one before it left, so stale records of earlier lives and uses lie around. Most
// end in a power cut or a kill at some operation, also of the start itself, some as
// they should.
func lives(seed uint64, n int, o Options) error {
	mem := vfs.NewMem(seed)
	s := newScript(seed)
	h := &history{states: []model{{}}}
	for life := range n {
		faulty := vfs.NewFaulty(mem, nil)
		cut := func(most int) {
			fault := &vfs.Fault{Err: vfs.ErrInjected, Done: s.rng.IntN(2) == 0}
			faulty.SetJudge(vfs.FailNth(1+s.rng.IntN(most), fault, func(op vfs.Op) bool { return op.Kind.Changes() }))
		}
		early := s.rng.IntN(3) == 0
		if early {
			cut(8)
		}
		l, got, err := o.open(faulty)
		if err == nil {
			k, diff := h.match(l, got)
			if diff != "" {
				return fmt.Errorf("seed %d, life %d: no state from %d to %d: %s", seed, life, h.acked, len(h.states)-1, diff)
			}
			s.resume(h.states[k], got)
			h = &history{states: []model{s.m}}
			if !early {
				cut([]int{12, 120, 400}[s.rng.IntN(3)])
			}
			err = h.live(l, s)
		}
		if err != nil && !errors.Is(err, vfs.ErrInjected) {
			return fmt.Errorf("seed %d, life %d: %w", seed, life, err)
		}
		if s.rng.IntN(4) > 0 {
			mem = mem.Crash(uint64(life))
		} else if l != nil && !l.closed { // kill -9: the page cache stays
			if err := l.lock.Close(); err != nil {
				return err
			}
		}
	}
	return nil
}

// live plays a part of a script, lets the log rest, and perhaps closes it.
func (h *history) live(l *Log, s *script) error {
	err := h.play(l, s, []int{s.rng.IntN(4), 40}[s.rng.IntN(2)])
	for n := s.rng.IntN(3); n > 0 && err == nil; n-- {
		if err = l.Idle(); err == nil {
			_, err = l.Maintain(copyStep)
		}
		if err == nil && l.recycler.changer != nil {
			err = l.recycler.changer.step()
		}
	}
	if err == nil && s.rng.IntN(2) == 0 {
		err = l.Close()
	}
	return err
}

// resume takes up a script where a crash left it.
func (s *script) resume(m model, got map[ShardID]*RecoveredShard) {
	s.m = model{}
	for id, sh := range m {
		now := *sh
		now.staged = nil
		if r := got[id]; r != nil {
			now.hard, now.surely = r.Hard, r.Hard.Commit
		}
		s.m[id] = &now
	}
}

func TestCrashLives(t *testing.T) {
	for seed := range uint64(*crashSeeds) * 4 {
		if err := lives(seed, 20, smallFiles); err != nil {
			t.Fatal(err)
		}
	}
}

// failEverywhere fails the n-th operation, for every n: the log goes out of
// service, nothing is acked afterwards, and a crash then loses nothing acked.
func failEverywhere(seed uint64, groups int, fault error, o Options) error {
	for n := 1; ; n++ {
		mem := vfs.NewMem(seed)
		h := &history{states: []model{{}}}
		changes := 0
		faulty := vfs.NewFaulty(mem, vfs.FailNth(n, fault, func(op vfs.Op) bool {
			if !op.Kind.Changes() || strings.Contains(op.Name, outlinePrefix) {
				return false // the log does without an outline: TestCrashLives has those fail
			}
			changes++
			return true
		}))
		l, _, err := o.open(faulty)
		if err != nil {
			if !errors.Is(err, syscall.EIO) {
				return err
			}
			continue
		}
		s := newScript(seed)
		err = h.play(l, s, groups)
		if err == nil {
			err = l.Close()
			if err == nil && n > changes {
				return nil // every operation has had its turn
			}
		}
		if err := poisoned(l, h, s, err); err != nil {
			return fmt.Errorf("seed %d, operation %d failed: %w", seed, n, err)
		}
		for c := range uint64(2) {
			if _, err := h.verify(mem.Crash(c), c, o); err != nil {
				return fmt.Errorf("seed %d, operation %d failed, crash %d: %w", seed, n, c, err)
			}
		}
	}
}

// poisoned checks a log after a failure: it says why it is out of service, and
// every later append gets that.
func poisoned(l *Log, h *history, s *script, err error) error {
	if !errors.Is(err, ErrFailed) || !errors.Is(err, syscall.EIO) {
		return fmt.Errorf("got %w, want %v with %v", err, ErrFailed, syscall.EIO)
	}
	if l.Err() == nil {
		return errors.New("the log is still in service")
	}
	acked := h.acked
	if err := h.play(l, s, 3); !errors.Is(err, syscall.EIO) && !errors.Is(err, ErrClosed) {
		return fmt.Errorf("a later append got %w", err)
	}
	if h.acked != acked {
		return errors.New("a later append was acked")
	}
	return nil
}

func TestFailEveryOperation(t *testing.T) {
	for name, fault := range map[string]*vfs.Fault{
		"without effect": {Err: syscall.EIO},
		"done":           {Err: syscall.EIO, Done: true},
		"half":           {Err: syscall.EIO, Short: 4096 + 700},
	} {
		t.Run(name, func(t *testing.T) {
			if err := failEverywhere(3, 25, fault, smallFiles); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// missEverywhere removes each file that the log needs, at several moments of several
// lives: the next start misses it.
func missEverywhere(seed uint64, o Options) error {
	mem := vfs.NewMem(seed)
	s := newScript(seed)
	h := &history{states: []model{{}}}
	for life := range uint64(6) {
		l, got, err := o.open(mem)
		if err != nil {
			return fmt.Errorf("seed %d, life %d: %w", seed, life, err)
		}
		k, diff := h.match(l, got)
		if diff != "" {
			return fmt.Errorf("seed %d, life %d: %s", seed, life, diff)
		}
		s.resume(h.states[k], got)
		h = &history{states: []model{s.m}}
		for range 1 + s.rng.IntN(5) {
			if err := h.play(l, s, 1+s.rng.IntN(8)); err != nil {
				return err
			}
			for _, f := range l.files {
				if len(l.files) == 1 || f.off == blockSize || f.use < l.told.oldest {
					continue
				}
				cut := withoutOutlines(mem.Crash(life))
				if err := cut.Remove("wal/" + f.name); err != nil {
					return err
				}
				if _, _, err := o.open(cut); !errors.Is(err, ErrCorrupt) {
					return fmt.Errorf("seed %d, life %d: without %s of %d files: %w", seed, life, f.name, len(l.files), errors.Join(err, errMissed))
				}
			}
		}
		switch s.rng.IntN(3) {
		case 0:
			err = l.Close()
		case 1:
			err = l.lock.Close() // kill -9
		default:
			mem = mem.Crash(life)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

var errMissed = errors.New("the missing file is not missed")

func TestMissingFilesAreMissed(t *testing.T) {
	for seed := range uint64(*crashSeeds) * 4 {
		if err := missEverywhere(seed, smallFiles); err != nil {
			t.Fatal(err)
		}
	}
}

// TestKilledThenPowerCut: a process is killed between a rename and the sync of the
// directory, started again, and then the power fails, before any operation.
func TestKilledThenPowerCut(t *testing.T) {
	for n := 1; ; n++ {
		mem := vfs.NewMem(1)
		s, h := newScript(5), &history{states: []model{{}}}
		l, _, err := Open(vfs.NewFaulty(mem, vfs.FailNth(n, vfs.ErrInjected, vfs.OfKind("", vfs.OpSyncDir))), "wal", smallFiles)
		if err == nil {
			if err = h.play(l, s, 30); err == nil {
				return // each sync of the directory has had its turn
			}
			if err := l.lock.Close(); err != nil {
				t.Fatal(err)
			}
		}
		if !errors.Is(err, vfs.ErrInjected) {
			t.Fatal(err)
		}
		var failed error
		fs := vfs.NewFaulty(mem, func(op vfs.Op) error {
			if failed == nil && (op.Kind == vfs.OpSync || op.Kind == vfs.OpRename) {
				for c := range uint64(2) {
					if _, err := h.verify(mem.Crash(c), c, smallFiles); err != nil && failed == nil {
						failed = fmt.Errorf("killed at sync %d of the directory, power cut %d before %v of %s: %w", n, c, op.Kind, op.Name, err)
					}
				}
			}
			return nil
		})
		l, got, err := Open(fs, "wal", smallFiles)
		if err = errors.Join(err, failed); err != nil {
			t.Fatal(err)
		}
		k, diff := h.match(l, got)
		if diff != "" {
			t.Fatal(diff)
		}
		s.resume(h.states[k], got)
		h.states, h.acked = []model{s.m}, 0
		if err := errors.Join(h.play(l, s, 4), failed); err != nil {
			t.Fatal(err)
		}
	}
}

// TestRestartAfterFailedSync: an fdatasync fails, the process is started again, as
// the log's error says, and then the power fails: what the start has handed out is
// there, with the snapshot file that its pointer names.
func TestRestartAfterFailedSync(t *testing.T) {
	for seed := range uint64(20) {
		mem := vfs.NewMem(seed)
		fs := vfs.NewFaulty(mem, nil)
		l, _ := open(t, fs, smallFiles)
		commit(t, l, &Append{Shard: 1, Entries: []Entry{entry(1, 1, "one"), entry(2, 1, "two")}, Hard: &HardState{Term: 1}},
			&Append{Shard: 1, Snapshot: &SnapshotPointer{Index: 1, Term: 1, File: "old.snap", Trimmed: 1, TrimmedTerm: 1}})
		for _, name := range []string{"old.snap", "new.snap"} {
			if err := WriteSnapshot(mem, "wal", name, func(io.Writer) error { return nil }); err != nil {
				t.Fatal(err)
			}
		}
		fs.SetJudge(vfs.FailNth(1, syscall.EIO, vfs.OfKind("", vfs.OpSync)))
		if err := l.Commit([]*Append{{
			Shard: 1, Entries: []Entry{entry(3, 2, "three")}, Hard: &HardState{Term: 2, Vote: 3, Commit: 2},
			Snapshot: &SnapshotPointer{Index: 2, Term: 1, File: "new.snap", Trimmed: 2, TrimmedTerm: 1},
		}}); !errors.Is(err, ErrFailed) {
			t.Fatal(err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		l, before := open(t, fs, smallFiles)
		commit(t, l, &Append{Shard: 2, Hard: &HardState{Term: 1}})
		cut := mem.Crash(seed)
		l, after := open(t, cut, smallFiles)
		if !reflect.DeepEqual(after[1], before[1]) {
			t.Fatalf("seed %d: handed out %+v, after the power cut %+v", seed, before[1], after[1])
		}
		wantPayload(t, l, 1, entry(3, 2, "three"))
		if r, err := OpenSnapshot(cut, "wal", after[1].Snapshot.File); err != nil || r.Close() != nil {
			t.Fatal(err)
		}
	}
}
