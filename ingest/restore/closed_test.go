package restore

import (
	"strings"
	"testing"

	"thermocline/ingest/partition"
)

func TestAClusterHasClosedOnlyIfAllItsRecordsReturn(t *testing.T) {
	const token = 7

	for want, shard := range map[string]*Shard{
		"has not closed":  {closedFor: token + 1},
		"since it closed": {closedFor: token, grown: true},
		"not uploaded":    {closedFor: token, Lost: []partition.Lost{{}}},
	} {
		shard.State = partition.NewSet(partition.Options{})
		if err := checkClosed(&Plan{Shards: []*Shard{shard}}, token); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("expected %q, found %v", want, err)
		}
	}
}
