package observe

import (
	"testing"

	"thermocline/cmd/config"
	"thermocline/wal/shard"
)

func TestReplicasAreCountedAsStatusDoes(t *testing.T) {
	type peers = []shard.PeerStatus
	well := shard.PeerStatus{Replica: 2, KeepsUp: true}

	for name, c := range map[string]struct {
		voters          int
		peers           peers
		inSync, lacking float64
	}{
		"a replica moves":  {3, peers{well, well, {Replica: 4, Learner: true}}, 3, 0},
		"a voter lags":     {3, peers{well, {Replica: 3}}, 2, 5},
		"after a recovery": {1, nil, 1, 5},
	} {
		one := shardFigures{status: shard.Status{Replica: 1, Voters: make([]uint64, c.voters), Peers: c.peers}}
		one.status.Ready, one.set.Partitions = true, 5
		all := &figures{b: &Broker{Config: &config.Config{ShardReplicas: 3}}, shards: []shardFigures{one}}

		var inSync float64
		inSyncReplicas(all, func(n float64, _ ...string) { inSync = n })
		if lacking := underReplicated(all); inSync != c.inSync || lacking != c.lacking {
			t.Errorf("%s: expected %v in sync and %v under-replicated, found %v and %v", name, c.inSync, c.lacking, inSync, lacking)
		}
	}
}
