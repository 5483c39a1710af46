package replay

import (
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
)

// The run lacks two neighbours, and only the second is back.
func TestASegmentThatIsBackIsNotCalledLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLiving(t)
		l.snapshot()
		topic, err := Find(t.Context(), l.store, "events", time.Time{})
		l.must(err)

		shard, store := tieringtest.New(1), faulty.New(l.store, 1)
		sealer, err := tiering.Start(tiering.Options{Cluster: cluster, Shard: 1, Term: 1, Source: shard, Committer: shard, Store: store})
		l.must(err)
		defer sealer.Stop()

		var keys []string
		for i := range 8 {
			shard.Append([]format.PartitionRef{0}, func(_ format.PartitionRef, next int64) batch.Batch {
				return batch.NewBuilder(batch.BuilderOptions{BaseOffset: next}).Add(1000+next, nil, nil).Build()
			})
			l.must(sealer.Roll(t.Context()))

			if i == 2 || i == 3 {
				keys = append(keys, format.ObjectKey(cluster, shard.Manifest().LevelZero()[i].Key))
				store.SetObject(keys[len(keys)-1], faulty.Ailment{Lost: true})
			}
		}
		l.must(sealer.Settle(t.Context()))

		_, err = l.store.Delete(t.Context(), keys[:1])
		l.must(err)
		p := &topic.Partitions[0]
		p.Manifest, p.Ref, p.TieredEnd = shard.Manifest(), 0, 8

		got, r := l.read(topic, Options{From: Always, To: Forever})
		if lost := r.Lost(); len(got) != 7 || len(lost) != 1 || lost[0].From != 2 || lost[0].To != 3 {
			t.Errorf("expected the loss of offset 2 only, found %q and the loss of %+v", got, lost)
		}
	})
}
