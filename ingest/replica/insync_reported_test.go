package replica

import (
	"slices"
	"testing"

	"thermocline/metadata"
	"thermocline/wal/shard"
)

func TestANewLeaderReportsNoLaggingReplicaAsInSync(t *testing.T) {
	type ids = []shard.ReplicaID

	for name, c := range map[string]struct {
		set     shard.InSync
		settled bool
		want    ids
	}{
		"quorum, at first":         {},
		"quorum":                   {settled: true, want: ids{2, 1}},
		"a new set, at first":      {set: shard.InSync{Members: ids{1, 2, 3}}},
		"a new set":                {set: shard.InSync{Members: ids{1, 2, 3}}, settled: true, want: ids{2, 1}},
		"a recorded set":           {set: shard.InSync{Members: ids{1, 2, 3}, Recorded: true}, want: ids{1, 2, 3}},
		"a lease that has expired": {set: shard.InSync{Members: ids{1, 3}, Unrecorded: ids{2}}, settled: true, want: ids{1, 3}},
	} {
		if found := reportedInSync(c.set, 1, ids{2}, c.settled); !slices.Equal(found, c.want) {
			t.Errorf("%s: expected %v, found %v", name, c.want, found)
		}
	}

	if found := inheritedInSync([]metadata.BrokerID{2}, 1); !slices.Equal(found, []metadata.BrokerID{1, 2}) {
		t.Errorf("expected the former set and the new leader, found %v", found)
	}
}
