package upkeep

import (
	"testing"

	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// Of four brokers the last has no replica of the first shard, whose brokers must be able to go back all the same.
func TestNothingIsFreedWhileAnyBrokerIsOlder(t *testing.T) {
	c := &metadata.Cluster{}
	for id := range metadata.BrokerID(4) {
		c.Brokers = append(c.Brokers, &metadata.Broker{ID: id + 1, StateVersion: partition.Version})
	}
	c.Shards = []*metadata.Shard{
		{ID: 1, Replicas: []metadata.Replica{{Broker: 1}, {Broker: 2}, {Broker: 3}}},
		{ID: 2, Replicas: []metadata.Replica{{Broker: 2}, {Broker: 3}, {Broker: 4}}},
	}
	if !mayFree(c) {
		t.Error("expected brokers of this release to free segments")
	}
	if c.Brokers[3].StateVersion = 5; mayFree(c) {
		t.Error("expected no shard to free segments beside a broker that does not know DropSegments")
	}
}
