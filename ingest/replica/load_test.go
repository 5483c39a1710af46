package replica

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
)

func TestPartitionLoads(t *testing.T) {
	at := func(second int64, written ...int64) gauge {
		g := gauge{}
		for p, bytes := range written {
			g[uint64(p)] = writtenAt{bytes, time.Unix(second, 0)}
		}
		return g
	}
	partitions := []partition.Bounds{
		{WrittenBytes: 35e5},
		{WrittenBytes: 1e6, LogEnd: 1000, TieredEnd: 1000, ColdBytes: 1000}, // without a tail, and after compaction
		{WrittenBytes: 1000}, // quiet
		{WrittenBytes: 9e6},  // has come between the gauges
		{WrittenBytes: 9e6},  // has come after both
	}
	for p := range partitions {
		partitions[p].Topic, partitions[p].Key.Partition, partitions[p].Ref = "t", int32(p), format.PartitionRef(p)
	}

	got := partitionLoads(partitions, time.Unix(10, 0), at(0, 5e5, 0, 0), at(5, 6e5, 0, 0, 8e6))
	if want := "&{0  map[t:map[0:300000 1:100000 3:200000]] 100}"; fmt.Sprint(got) != want {
		t.Errorf("expected %s, found %v", want, got)
	}
	got = partitionLoads(partitions, time.Unix(1000, 0), at(0, 5e5, 0, 0))
	if want := "&{0  map[t:map[0:3000 1:1000]] 1}"; fmt.Sprint(got) != want {
		t.Errorf("a shard with little traffic: expected %s, found %v", want, got)
	}
}

// Every broker watches the rows, so each write costs the metadata store as much as there are brokers.
func TestPartitionsAreToldOnceForEachGrowth(t *testing.T) {
	var told []int
	var refusal error
	teller := newLoadTeller(partition.NewSet(partition.Options{Shard: 1}), func(load metadata.Load) error {
		told = append(told, load.Partitions.GrownFrom)
		return refusal
	})

	c := metadata.NewCluster(metadata.ClusterInfo{}, nil, nil, nil)
	look := func(shards, balanced int) {
		for len(c.Shards) < shards {
			c.Shards = append(c.Shards, &metadata.Shard{})
		}
		c.Balanced.Shards = balanced
		teller.tellPartitions(c, 1)
	}

	look(6, 0)
	look(6, 6)
	look(7, 6)
	look(12, 6)
	look(12, 12)

	refusal = errors.New("no answer")
	look(13, 12)
	refusal = nil
	look(14, 12)
	look(24, 12)

	look(24, 24)
	for _, request := range []string{"first", "first", "", "second"} {
		c.Balanced.Pending = request
		look(24, 24)
	}

	if fmt.Sprint(told) != "[6 12 12 24 24]" {
		t.Errorf("expected one write for each growth and request, and one more after a failure, found %v", told)
	}
}
