package shard

import (
	"slices"
	"testing"
)

// Metadata and hand-overs go by this list, not by the status.
func TestAFullFollowerIsNotListedAsKeepingUpUnderQuorum(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.InSync = nil })
	l, _, follower := c.trio()
	c.tick(settleTicks)

	for _, full := range []bool{true, false} {
		follower.core.SetLoad(Load{VolumeFull: full})
		c.tick(silentTicks)
		if keeping := l.core.pace.keeping; slices.Contains(keeping, follower.id) == full {
			t.Errorf("the volume of %v is full: %v; expected those with room, found %v", follower.id, full, keeping)
		}
	}
}
