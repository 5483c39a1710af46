package memory

import (
	"context"
	"math"
	"runtime/debug"
	"testing"

	"thermocline/cmd/config"
)

func TestMemoryLimitFollowsTheSettings(t *testing.T) {
	old := debug.SetMemoryLimit(math.MaxInt64)
	defer debug.SetMemoryLimit(old)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c := config.Defaults()
	Limit(ctx, c)
	if got := debug.SetMemoryLimit(-1); got != 1496<<20 { // docs/sizing.md has this figure
		t.Fatalf("one broker: %d MiB", got>>20)
	}
	Limit(ctx, c) // what is set stands
	c.MemoryLimit = 3 << 30
	Limit(ctx, c)
	if got := debug.SetMemoryLimit(-1); got != 3<<30 {
		t.Fatalf("set to 3 GiB: %d MiB", got>>20)
	}
	for live, want := range map[int64]int64{0: 1000 << 20, 720 << 20: 1000 << 20, 2000 << 20: 2600 << 20} {
		if got := limit(1000<<20, live); got != want {
			t.Errorf("%d MiB live: expected a limit of %d, found %d", live>>20, want>>20, got>>20)
		}
	}
}
