package shard

import (
	"strings"
	"testing"
)

// Only a log that is known to lack entries is a reason to ask for --accept-loss.
func TestRemedyAcceptsOnlyAKnownLoss(t *testing.T) {
	for required, loss := range map[uint64]bool{0: false, 5: true} {
		g := rollbackGuard{st: &storage{}, doubt: Doubt{Abstain: true}, required: Position{Index: required}}
		if err := g.err(); err == nil || !strings.Contains(err.Error(), "shard recover") || strings.Contains(err.Error(), "--accept-loss") != loss {
			t.Errorf("expected shard recover, and --accept-loss: %v; found %v", loss, err)
		}
	}
}
