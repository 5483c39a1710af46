package backend_test

import (
	"fmt"
	"testing"

	"thermocline/ingest/internal/backend"
	"thermocline/metadata"
)

// joined has a shard on brokers 1 and 2, which broker 3 joins. The first of inSync leads.
type joined struct {
	backend.Cluster
	inSync []metadata.BrokerID
}

func (joined) Brokers() []metadata.Broker { return []metadata.Broker{{ID: 1}, {ID: 2}, {ID: 3}} }

func (j joined) InSync(metadata.ShardID) []metadata.BrokerID { return j.inSync }

func (j joined) Leader(metadata.ShardID) (metadata.BrokerID, uint64, bool) {
	return j.inSync[0], 1, true
}

func (joined) Shard(metadata.ShardID) (metadata.Shard, bool) {
	plan := &metadata.Replacement{New: metadata.Replica{Broker: 3}}
	return metadata.Shard{Replicas: []metadata.Replica{{Broker: 1}, {Broker: 2}}, Replacing: plan}, true
}

func TestAJoiningReplicaIsListedOnceItCounts(t *testing.T) {
	for want, inSync := range map[string][]metadata.BrokerID{
		"[1 2] [1 2] [1 2]":     {1, 2},
		"[1 2] [1 2 3] [1 2 3]": {1, 2, 3},
		"[1 2] [1 2 3] [1 3]":   {3, 1},
	} {
		at := backend.NewPlacement(joined{inSync: inSync}).Of(1)
		if found := fmt.Sprint(at.Replicas, at.Listed, at.InSync); found != want {
			t.Errorf("expected the replicas, the listed ones and those in sync %s, found %s", want, found)
		}
	}
}
