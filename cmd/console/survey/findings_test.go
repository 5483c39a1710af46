package survey

import (
	"slices"
	"testing"

	"thermocline/metadata"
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

func TestAMoveIsGraveOnlyIfItIsHeldUp(t *testing.T) {
	refuses := func(from int, to metadata.BrokerID) func(*Cluster) {
		return func(c *Cluster) { c.Brokers[from-1].unreachable = map[metadata.BrokerID]string{to: "refused"} }
	}

	for name, test := range map[string]struct {
		change func(*Cluster)
		grave  bool
	}{
		"another link fails":        {refuses(1, 3), false},
		"the leader cannot connect": {refuses(1, 2), true},
		"the target cannot connect": {refuses(2, 1), true},
		"a step fails":              {func(c *Cluster) { c.Shards[0].Move.Error = "no quorum" }, true},
	} {
		c := Cluster{
			Brokers: []Broker{{ID: 1}, {ID: 2, Log: &Log{}, Remarks: []string{MovingHere}}},
			Shards:  []Shard{{Leader: 1, Move: &Move{From: 3, To: 2}}},
		}
		test.change(&c)
		c.judgeBroker(&c.Brokers[1])
		c.judgeMoves()

		if slices.ContainsFunc(c.Findings, Finding.Grave) != test.grave {
			t.Errorf("%s: expected a grave finding: %v, found %+v", name, test.grave, c.Findings)
		}
	}
}
