package restore

import (
	"slices"
	"testing"
	"testing/synctest"

	"thermocline/index"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
)

// The run was made without the sixth segment, and the second is lost afterwards.
func TestASegmentThatARunLacksIsNamedBesideAnotherGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}

		shard, store := tieringtest.New(1), faulty.New(memory.New(memory.Options{}), 1)
		sealer, err := tiering.Start(tiering.Options{Cluster: "c", Shard: 1, Term: 1, Source: shard, Committer: shard, Store: store})
		must(err)
		defer sealer.Stop()

		missing := map[string]bool{}
		for i := range 8 {
			shard.Append([]format.PartitionRef{0}, func(_ format.PartitionRef, next int64) batch.Batch {
				return batch.NewBuilder(batch.BuilderOptions{BaseOffset: next}).Add(1000, nil, nil).Build()
			})
			must(sealer.Roll(t.Context()))

			if i == 1 || i == 5 {
				key := shard.Manifest().LevelZero()[i].Key
				missing[key] = true
				store.SetObject(format.ObjectKey("c", key), faulty.Ailment{Lost: i == 5})
			}
		}
		must(sealer.Settle(t.Context()))

		c := checker{reader: index.NewReader(store, index.Options{Cluster: "c"}), missing: missing}
		defer c.reader.Close()

		var gaps [][2]int64
		must(c.stretch(t.Context(), index.Partition{Manifest: shard.Manifest(), TieredEnd: 8}, func(from, to int64, _ string) {
			gaps = append(gaps, [2]int64{from, to})
		}))
		if want := [][2]int64{{1, 2}, {5, 6}}; !slices.Equal(gaps, want) {
			t.Errorf("expected the gaps %v, found %v", want, gaps)
		}
	})
}
