package fetch

import (
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/partition/delivery"
)

func TestGivenUpCountsForgetTheOldest(t *testing.T) {
	g := givenUpCounts{counts: map[groupPartition]ShareReport{}}
	giveUp := func(p int32, second int64) {
		at := groupPartition{group: "g", key: partition.Key{Partition: p}}
		g.add(at, delivery.Counts{Exhausted: 1, ExhaustedOffset: second}, time.Unix(second, 0))
	}

	for p := range int32(maxGivenUpCounts) {
		giveUp(p, int64(p))
	}
	giveUp(0, maxGivenUpCounts)
	giveUp(maxGivenUpCounts, maxGivenUpCounts)

	reports := g.of("g")
	first, second := reports[partition.Key{Partition: 0}], reports[partition.Key{Partition: 1}]
	if len(reports) != maxGivenUpCounts || first.GivenUp != 2 || first.LastGivenUp != maxGivenUpCounts || second.GivenUp != 0 {
		t.Errorf("found %d counts, and %+v and %+v", len(reports), first, second)
	}
	if other := g.of("other"); len(other) != 0 {
		t.Errorf("another group has %d counts", len(other))
	}
}
