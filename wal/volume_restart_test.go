package wal

import (
	"testing"
	"time"

	"thermocline/wal/vfs"
)

func TestAVolumeStaysFullOverRestarts(t *testing.T) {
	const headroom = 1 << 20
	mem := vfs.NewMem(1)
	mem.SetCapacity(64 * headroom)
	leave := func(bytes int64) {
		total, free, _ := mem.Space("wal")
		mem.SetCapacity(int64(total-free) + bytes)
	}

	for i, step := range []struct {
		free int64
		full bool
	}{{32 * headroom, false}, {2 * headroom, false}, {headroom / 2, true}, {2 * headroom, true}, {2 * headroom, true}, {8 * headroom, false}} {
		if i > 0 {
			leave(step.free)
		}
		l, _, err := Open(mem, "wal", Options{FileBytes: 64 << 10, MaxBytes: 256 << 20, Headroom: headroom, Clock: func() time.Duration { return 0 }})
		if err != nil {
			t.Fatal(err)
		}

		leave(step.free)
		l.recycler.watchVolume()
		if l.Usage().VolumeFull != step.full {
			t.Errorf("start %d, with %d bytes free: expected a full volume: %v", i, step.free, step.full)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
