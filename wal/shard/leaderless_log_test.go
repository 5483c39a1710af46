package shard

import (
	"log/slog"
	"strings"
	"testing"
)

// A new replica has an empty log, and hears no leader until it is added to the shard.
func TestOnlyAReplicaWithALogReportsThatItIsBehind(t *testing.T) {
	for last, reports := range map[uint64]bool{0: false, 3: true} {
		var logged strings.Builder
		o := &Options{ElectionTicks: 10, Logger: slog.New(slog.NewTextHandler(&logged, nil))}
		g := rollbackGuard{o: o, at: &standing{}, st: &storage{trimmed: last}, required: Position{Index: 5}}

		for range behindTimeouts * o.ElectionTicks {
			g.tick()
		}

		if strings.Contains(logged.String(), "has no leader") != reports {
			t.Errorf("last index %d: expected a report: %v, found %q", last, reports, &logged)
		}
	}
}
