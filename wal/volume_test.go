package wal

import (
	"errors"
	"strings"
	"testing"
	"time"

	"thermocline/wal/vfs"
)

// TestVolumeRunsFull: whether the log fills its volume or somebody takes the last byte at
// once, payloads are refused, votes and small entries pass, all stays readable, and with
// room it goes on.
func TestVolumeRunsFull(t *testing.T) {
	for fileBytes, atOnce := range map[int64]bool{2 << 20: false, 3 << 20: true, 16 << 20: false} {
		mem, now := vfs.NewMem(1), time.Duration(0)
		mem.SetCapacity(12 << 20)
		l, _ := open(t, mem, Options{FileBytes: fileBytes, MaxBytes: 256 << 20, Headroom: 1 << 20, Clock: func() time.Duration { return now }})
		next, large := uint64(1), strings.Repeat("v", 300<<10)
		put := func(payload string) error {
			l.recycler.watchVolume()
			err := l.Commit([]*Append{{Shard: 1, Entries: []Entry{entry(next, 1, payload)}}})
			if err == nil {
				next++
			}
			return err
		}
		err := put(large)
		if l.recycler.watchVolume(); atOnce {
			total, free, _ := mem.Space("wal")
			mem.SetCapacity(int64(total - free))
		}
		for err == nil {
			err = put(large)
		}
		if !errors.Is(err, ErrFull) || !l.Usage().VolumeFull {
			t.Fatalf("at once %v: %v, %+v", atOnce, err, l.Usage())
		}
		if err := put("an offset"); err != nil {
			t.Fatal(err)
		}
		commit(t, l, &Append{Shard: 1, Hard: &HardState{Term: 2, Vote: 1}})
		wantPayload(t, l, 1, entry(1, 1, large))
		if atOnce {
			mem.SetCapacity(12 << 20)
		} else { // tiering makes the room
			commit(t, l, &Append{Shard: 1, Snapshot: &SnapshotPointer{Index: next - 1, Term: 1, Trimmed: next - 1, TrimmedTerm: 1}})
		}
		now += lookAtVolume
		if err := put(large); err != nil || l.Usage().VolumeFull || !l.volume.ballast {
			t.Fatalf("at once %v, with room: %v, %+v", atOnce, err, l.Usage())
		}
	}
}
