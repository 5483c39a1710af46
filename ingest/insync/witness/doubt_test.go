package witness

import (
	"testing"
	"time"
)

// One replica lags, and of the two in sync only one comes back from a power cut: that is a majority.
func TestOnlyACopyAbstainsForGood(t *testing.T) {
	for _, copied := range []bool{false, true} {
		w := newCluster(t, 1, 2).start(1, &directory{copied: copied}, 5)
		if !w.Doubt(1).Abstain {
			t.Errorf("a copy: %v; expected it to abstain at first", copied)
		}
		w.doubts.crashed = time.Now().Add(-crashWait)
		if found := w.Doubt(1).Abstain; found != copied {
			t.Errorf("a copy: %v; abstains after the wait: %v", copied, found)
		}
	}
}
