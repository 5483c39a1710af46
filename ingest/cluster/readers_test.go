package cluster

import (
	"testing"

	"thermocline/metadata"
)

func TestReaderIsLostOnlyAfterItHadALine(t *testing.T) {
	var line bool
	r := readers{asks: func(uint64) bool { return line }}
	for _, step := range []struct {
		replica    metadata.ReplicaID
		line, lost bool
	}{
		{replica: 1},
		{replica: 1, line: true},
		{replica: 1, lost: true},
		{replica: 2}, // the same reader, restarted
		{replica: 1, line: true},
	} {
		line = step.line
		if now, lost := r.hears(&metadata.Broker{Replica: step.replica}); now != step.line || lost != step.lost {
			t.Errorf("expected %+v, found line %v, lost %v", step, now, lost)
		}
	}
}
