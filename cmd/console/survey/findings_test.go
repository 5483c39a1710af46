package survey

import (
	"strings"
	"testing"
)

func TestAFullVolumeIsNotBlamedOnUploads(t *testing.T) {
	for remark, want := range map[string]int{"another remark": 1, VolumeFull: 0} {
		var c Cluster
		c.judgeLogRoom(&Broker{ID: 1, Log: &Log{Used: 100, Max: 100}, Remarks: []string{remark}})

		if len(c.Findings) != want {
			t.Errorf("%s: expected %d findings, found %+v", remark, want, c.Findings)
		}
	}
}

func TestATransferOfSlotsAloneIsANotice(t *testing.T) {
	c := Cluster{Transfers: []Transfer{{Slots: 1}}}
	c.judgeMoves()

	if len(c.Findings) != 1 {
		t.Errorf("expected one finding, found %+v", c.Findings)
	}
}

func TestAShardWithoutAnyRegisteredBrokerMayBeLed(t *testing.T) {
	for state, want := range map[string]bool{Away: true, Ready: false} {
		c := Cluster{
			Brokers: []Broker{{ID: 1, State: state}},
			Shards:  []Shard{{Leader: -1, Replicas: []Replica{{Broker: 1}, {Broker: 2}, {Broker: 3}}}},
		}
		c.judgeLeaders()

		if strings.Contains(c.Findings[0].What, "only lost etcd") != want {
			t.Errorf("%s: expected the doubt: %v, found %+v", state, want, c.Findings)
		}
	}
}
