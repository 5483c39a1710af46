package survey

import "testing"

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
