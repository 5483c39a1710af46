package replica

import (
	"testing"

	"thermocline/metadata"
)

// The controller waits only seconds for them, and then spreads the partitions by their number.
func TestLoadsAreMeasuredBrieflyForAGrowth(t *testing.T) {
	grown := &metadata.Cluster{Shards: []*metadata.Shard{{ID: 1}, {ID: 2}}}
	grown.Balanced.Shards = 1

	if found := measureFor(grown); found != gaugeLeast {
		t.Errorf("expected %v, found %v", gaugeLeast, found)
	}
}
