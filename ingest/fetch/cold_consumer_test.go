package fetch

import (
	"testing"

	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// Without its key, a partition that moves to another shard would be held back by its former self.
func TestAColdReadNamesItsPartition(t *testing.T) {
	loc := location{request: &partitionRequest{}}
	loc.Topic, loc.Key = &metadata.Topic{}, partition.Key{Topic: metadata.TopicID{7}, Partition: 3}

	r := rules{req: &request{}}
	if read := r.coldRead(&loc, &result{}); read.Key != loc.Key {
		t.Errorf("expected the key %v, found %v", loc.Key, read.Key)
	}
}
