package backend_test

import (
	"slices"
	"testing"

	"thermocline/ingest/internal/backend"
	"thermocline/metadata"
)

// justElected has a leader that has told of no in-sync set yet.
type justElected struct{ joined }

func (justElected) Leader(metadata.ShardID) (metadata.BrokerID, uint64, bool) { return 3, 2, true }

func TestAJoiningReplicaIsListedAsSoonAsItLeads(t *testing.T) {
	at := backend.NewPlacement(justElected{}).Of(1)
	if at.Leader != 3 || !slices.Equal(at.Listed, []int32{1, 2, 3}) {
		t.Errorf("expected the leader 3 among the listed replicas, found %+v", at)
	}
}
