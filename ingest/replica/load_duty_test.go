package replica

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

func TestABalancingLearnsTheLoadOfANewPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memory.New()
		view, err := metadata.OpenView(t.Context(), store, metadata.ViewOptions{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(view.Close)

		s := newToldShard(t)
		go TellLoad(view, store)(t.Context(), &Replica{ID: 1, Log: slog.New(slog.DiscardHandler), set: s.set}, 2)
		synctest.Wait()

		s.create(1)
		s.produce(1, 10)
		if err := metadata.WriteBalanced(t.Context(), store, metadata.Guard{Key: "none"}, metadata.Balanced{Shards: 1, Pending: "now"}); err != nil {
			t.Fatal(err)
		}
		s.produce(1, 32)

		if told := view.Cluster().PartitionLoads(1); told == nil || told.Busy["t"][1] == 0 {
			t.Errorf("expected the new partition to be busy, found %+v", told)
		}
	})
}
