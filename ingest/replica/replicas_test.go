package replica

import (
	"fmt"
	"testing"

	"thermocline/metadata"
	"thermocline/wal/shard"
)

// A broker starts the replicas that are to lead before those that wait for them.
func TestHomesStartFirst(t *testing.T) {
	rows := []*metadata.Shard{{ID: 1, Home: 2}, {ID: 2, Home: 1}, {ID: 3, Home: 3}, {ID: 4, Home: 1}, {ID: 5, Home: 1, Added: true}}
	for _, row := range rows {
		row.Replicas = []metadata.Replica{{ID: 11, Broker: 1}}
	}
	var order []metadata.ShardID
	for _, row := range New(Options{Broker: 1, Replica: 11}).startOrder(metadata.NewCluster(metadata.ClusterInfo{}, nil, rows, nil)) {
		order = append(order, row.ID)
	}
	if fmt.Sprint(order) != "[2 4 1 3 5]" {
		t.Errorf("expected the shards at home first and the new one last, found %v", order)
	}
	row := &metadata.Shard{Home: 2, Replicas: []metadata.Replica{{ID: 11, Broker: 1}, {ID: 12, Broker: 2}}}
	if h := homeOf(row); h != shard.ReplicaID(12) {
		t.Errorf("expected replica 12 as the home, found %d", h)
	}
	if row.Home = 3; homeOf(row) != 0 {
		t.Errorf("expected no home where it has no replica, found %d", homeOf(row))
	}
}

func TestLeadersGetMostOfTheTailCache(t *testing.T) {
	const cache = 256 << 20
	for _, c := range []struct{ leaders, followers int }{{2, 4}, {0, 6}, {6, 0}, {1, 0}, {40, 80}} {
		led := c.leaders * shareOf(cache, c.leaders, c.followers, true)
		all := led + c.followers*shareOf(cache, c.leaders, c.followers, false)
		if all > cache || all < cache*99/100 || c.leaders > 0 && led < cache*9/10 {
			t.Errorf("%+v: of %d bytes all have %d, and leaders %d", c, cache, all, led)
		}
	}
	if found := shareOf(cache, 0, 0, false); found != cache {
		t.Errorf("expected all for the first replica, found %d", found)
	}
	if found := shareOf(3, 1, 2, true); found != 1 {
		t.Errorf("expected a byte of a tiny cache, found %d", found)
	}
}
