package replica

import "testing"

// A set of the leader alone would show every new shard as under-replicated.
func TestAFirstLeaderInheritsNoInSyncSet(t *testing.T) {
	if found := inheritedInSync(nil, 1); found != nil {
		t.Errorf("expected no set, found %v", found)
	}
}
