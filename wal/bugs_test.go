package wal

import (
	"fmt"
	"syscall"
	"testing"

	"thermocline/wal/vfs"
)

// TestPlantedBugs plants each mistake and sees that a crash test finds it. A hunt
// that finds nothing means that the tests no longer see that rule.
func TestPlantedBugs(t *testing.T) {
	hunts := []struct {
		name string
		bugs Bugs
		hunt func(seed uint64, o Options) error
	}{
		{"AckBeforeSync", Bugs{AckBeforeSync: true}, huntCrashes},
		{"SkipClosingRecord", Bugs{}, huntUnclosed},
		{"RecycleWithoutRewrite", Bugs{RecycleWithoutRewrite: true}, huntCrashes},
		{"ReuseUseNumber", Bugs{ReuseUseNumber: true}, huntLives},
		{"IgnoreSyncError", Bugs{IgnoreSyncError: true}, huntFailures},
		{"RetryAfterError", Bugs{RetryAfterError: true}, huntFailures},
		{"SkipRecoverySync", Bugs{SkipRecoverySync: true}, huntLives},
		{"ShareBlocks", Bugs{ShareBlocks: true}, huntCrashes},
		{"CutAnywhere", Bugs{CutAnywhere: true}, huntFlips},
		{"IgnoreMissingFiles", Bugs{IgnoreMissingFiles: true}, missEverywhere},
	}
	for _, h := range hunts {
		t.Run(h.name, func(t *testing.T) {
			o := smallFiles
			o.bugs = h.bugs
			const seeds = 40
			for seed := range uint64(seeds) {
				if err := h.hunt(seed, o); err != nil {
					t.Logf("found with seed %d: %v", seed, err)
					return
				}
			}
			t.Fatalf("not found with %d seeds", seeds)
		})
	}
}

// open opens the log with the bugs that a hunt has put into the options, if any.
func (o Options) open(fs vfs.FS) (*Log, map[ShardID]*RecoveredShard, error) {
	return Plant(fs, "wal", o, o.bugs)
}

func huntCrashes(seed uint64, o Options) error { return crashEverywhere(seed, 60, o) }
func huntLives(seed uint64, o Options) error   { return lives(seed, 12, o) }
func huntFailures(seed uint64, o Options) error {
	return failEverywhere(seed, 15, &vfs.Fault{Err: syscall.EIO}, o)
}
func huntFlips(seed uint64, o Options) error { return flipEverywhere(seed, 10, 97, true, o) }

// huntUnclosed looks at a log whose owner never calls Idle.
func huntUnclosed(seed uint64, o Options) error { return flipEverywhere(seed, 10, 97, false, o) }

// flipEverywhere writes a log, lets it go idle if told so, and flips one bit every stride
// bytes of its files: recovery finds everything but the payloads that it names, also without outlines.
func flipEverywhere(seed uint64, groups int, stride int64, idle bool, o Options) error {
	mem := vfs.NewMem(seed)
	h := &history{states: []model{{}}}
	l, _, err := o.open(mem)
	if err != nil {
		return err
	}
	if err := h.play(l, newScript(seed), groups); err != nil {
		return err
	}
	// The last append is synced and the log idle: from here all of it counts.
	h.acked = len(h.states) - 1
	if idle {
		err = l.Idle()
	}
	if err != nil {
		return err
	}
	for _, f := range l.files {
		for off := int64(0); off < f.off; off += stride {
			flipped := vfs.NewFaulty(withoutOutlines(mem.Crash(0)), func(op vfs.Op) error {
				if op.Kind == vfs.OpRead && op.Name == "wal/"+f.name {
					return &vfs.Fault{Flip: &vfs.Flip{Off: off, Bit: uint8(off % 8)}}
				}
				return nil
			})
			if err := h.states[h.acked].whole(flipped, o); err != nil {
				return fmt.Errorf("seed %d, bit flipped in %s at %d: %w", seed, f.name, off, err)
			}
		}
	}
	return nil
}

func TestFlippedBits(t *testing.T) {
	for seed := range uint64(3) {
		if err := flipEverywhere(seed, 25, 421, true, smallFiles); err != nil {
			t.Fatal(err)
		}
	}
}
