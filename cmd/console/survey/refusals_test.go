package survey

import (
	"testing"

	"thermocline/metadata"
)

// Room on the volume would not bring the writes back.
func TestAFullVolumeIsNotBlamedForAShardWithoutALeader(t *testing.T) {
	c := Cluster{
		Brokers: []Broker{{ID: 1, State: Ready, Remarks: []string{VolumeFull}}, {ID: 2, State: Away}, {ID: 3, State: Away}},
		Shards:  []Shard{{ID: 7, Leader: metadata.NoBroker, Replicas: []Replica{{Broker: 1}, {Broker: 2}, {Broker: 3}}}},
	}

	if judgeVolumes(&c); len(c.Findings) > 0 {
		t.Errorf("expected no finding, found %+v", c.Findings)
	}
}
