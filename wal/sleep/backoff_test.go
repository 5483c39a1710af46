package sleep

import (
	"math"
	"testing"
	"time"
)

func TestBackoffDoublesUpToItsMax(t *testing.T) {
	for _, b := range []Backoff{{20 * time.Millisecond, time.Second}, {time.Second, 8 * time.Second}, {3, 7}, {1, math.MaxInt64 / 2}, {time.Hour, time.Second}, {0, time.Second}} {
		want := min(b.Min, b.Max)
		for n := range 200 {
			if got := b.Pause(n); got != want {
				t.Fatalf("%+v, doubled %d times: expected %v, found %v", b, n, want, got)
			}
			want = min(2*want, b.Max)
		}
		if first, last := b.Pause(-1), b.Pause(math.MaxInt); first != b.Pause(0) || last != want {
			t.Errorf("%+v: found %v below the first attempt, and %v for the last", b, first, last)
		}
	}
}

func TestJitterStaysInTheUpperHalf(t *testing.T) {
	seen := map[time.Duration]bool{}
	for range 1000 {
		seen[Backoff{Min: 2, Max: 100}.Jittered(1)] = true
	}
	if len(seen) != 3 || !seen[2] || !seen[3] || !seen[4] {
		t.Errorf("expected pauses of 2, 3 and 4 ns, found %v", seen)
	}
}
