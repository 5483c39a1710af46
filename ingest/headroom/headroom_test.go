package headroom

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"thermocline/wal"
)

// history feeds a Watch second by second.
type history struct {
	Watch
	now  sample
	said strings.Builder
}

func (h *history) pass(seconds int, rate, used int64, blocked time.Duration) {
	for range seconds {
		h.now = sample{h.now.at.Add(time.Second), h.now.taken + rate}
		u := wal.Usage{Used: used, Max: 1e9}
		h.observe(h.now, u)
		h.warn(slog.New(slog.NewTextHandler(&h.said, nil)), h.now.at, u, blocked)
	}
}

func TestForecast(t *testing.T) {
	h := history{now: sample{at: time.Now()}}
	for _, step := range []struct {
		name       string
		seconds    int
		rate, used int64
		want       time.Duration
	}{
		{"nothing is known", 1, 1e6, 0, Never},
		{"a steady load", 100, 1e6, 4e8, 600 * time.Second},
		{"half a window of thrice as much", 30, 3e6, 4e8, 300 * time.Second},
		{"the load before is forgotten", 30, 3e6, 4e8, 200 * time.Second},
		{"a trickle", 60, 1, 4e8, Never},
		{"throttled to nothing", 60, 0, 999e6, 0},
		{"beyond the budget", 1, 1e6, 11e8, 0},
	} {
		h.pass(step.seconds, step.rate, step.used, 0)
		if got := h.Forecast().TimeToFull; got != step.want {
			t.Errorf("%s: expected %v, found %v", step.name, step.want, got)
		}
	}
}

func TestAnOutageIsToldNowAndThen(t *testing.T) {
	h := history{now: sample{at: time.Now()}}
	h.pass(100, 1e6, 4e8, patience)
	h.pass(90, 1e6, 4e8, time.Minute)
	h.pass(10, 1e6, 5e8, 0) // its shards have moved
	h.pass(30, 0, 1e9, time.Minute)
	h.pass(100, 1e6, 0, 0)
	for text, want := range map[string]int{"time_to_full=10m0s": 3, "the log is full": 1, "recovered: uploads": 1, "\n": 5} {
		if got := strings.Count(h.said.String(), text); got != want {
			t.Errorf("expected %q %d times, found it %d times in:\n%s", text, want, got, &h.said)
		}
	}
}

func TestOnlyWaitingInVainIsHanging(t *testing.T) {
	var h history
	var stats wal.Stats
	for _, step := range []struct {
		name   string
		busy   bool
		groups int64 // in each second
		want   time.Duration
	}{
		{"idle", false, 0, 0},
		{"slow", true, 1, 0},
		{"hanging", true, 0, time.Minute},
		{"back", true, 1, 0},
	} {
		for range 60 {
			stats.Busy, stats.Groups = step.busy, stats.Groups+step.groups
			h.stall.observe(stats, slog.New(slog.NewTextHandler(&h.said, nil)))
		}
		if got := h.Hanging(); got != step.want {
			t.Errorf("%s: expected %v, found %v", step.name, step.want, got)
		}
	}
	if said := h.said.String(); strings.Count(said, "hangs") != 1 || strings.Count(said, "disk has recovered") != 1 {
		t.Errorf("expected its beginning and its end, found %s", said)
	}
}
