package broker

import (
	"fmt"
	"math"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/tiering"
)

// superfluous lists the objects in the store that no shard refers to.
func superfluous(t *testing.T, brokers []*Broker) (keys []string) {
	t.Helper()
	o := tiering.OrphanOptions{Cluster: brokers[0].view.Cluster().Info.ID, Terms: map[uint32]uint64{}}
	for _, b := range brokers {
		s := b.observed.Tiering()
		for _, m := range s.Shards {
			o.Manifests = append(o.Manifests, m.Manifest)
			o.Terms[m.Shard] = math.MaxUint64 // nothing is under way
		}
	}
	if _, err := tiering.ListOrphans(t.Context(), brokers[0].uploads, o, func(o tiering.Orphan) bool {
		keys = append(keys, o.Key)
		return true
	}); err != nil {
		t.Log(err) // an object went while it was being read
		return []string{"unknown"}
	}
	return keys
}

// What runs have replaced is deleted, once a snapshot without it is in the store.
func TestReplacedObjectsGo(t *testing.T) {
	t.Parallel()
	brokers := startBrokers(t, 3, "tiering.delete.delay.ms", "200ms")
	cl, err := kgo.NewClient(kgo.SeedBrokers(brokers[0].KafkaAddr()), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	runs := func() (n int64) {
		for _, b := range brokers {
			for _, s := range b.observed.Tiering().Shards {
				n += s.Stats.Runs
			}
		}
		return n
	}
	until(t, func() error {
		if err := cl.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr(); err != nil {
			return err
		}
		if n := runs(); n < 2 {
			return fmt.Errorf("%d directory runs", n)
		}
		return nil
	})
	until(t, func() error {
		if left := superfluous(t, brokers); len(left) > 0 {
			return fmt.Errorf("%d objects are left that nothing refers to: %v", len(left), left[0])
		}
		return nil
	})
	var deleted int64
	for _, b := range brokers {
		deleted += b.upkeep.Stats.Collect.Objects.Load()
	}
	if deleted == 0 {
		t.Error("nothing was deleted")
	}
}
