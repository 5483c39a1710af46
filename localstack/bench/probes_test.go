package bench

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestLateAcksInStalls(t *testing.T) {
	spans := func(ms ...int64) (list []span) {
		for i := 0; i < len(ms); i += 2 {
			list = append(list, span{time.UnixMilli(ms[i]), time.UnixMilli(ms[i+1])})
		}
		return list
	}

	for name, c := range map[string]struct {
		late, sleeper, disk []span
		want                float64
	}{
		"no late ack":                {nil, spans(0, 50), nil, 0},
		"one of two lies in a stall": {spans(10, 30, 60, 80), spans(0, 50), nil, 50},
		"it only touches one":        {spans(45, 100), spans(0, 50), spans(95, 200), 0},
		"stalls add up":              {spans(0, 40), spans(0, 10), spans(25, 35), 100},
		"but not at the same time":   {spans(0, 40), spans(0, 15), spans(2, 12), 0},
	} {
		if got := percentStalled(c.late, c.sleeper, c.disk); got != c.want {
			t.Errorf("%s: expected %v %%, found %v", name, c.want, got)
		}
	}
}

func TestProbesLeaveNothingAndTellFailures(t *testing.T) {
	dir := t.TempDir()
	var s stalls
	load := func() error { return nil }

	if err := s.watch(t.Context(), dir, load); err != nil {
		t.Fatal(err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	if err := s.watch(t.Context(), filepath.Join(dir, "missing"), load); err == nil {
		t.Error("a disk that cannot be written passes for one without stalls")
	}
}
