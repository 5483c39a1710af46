package broker

import (
	"fmt"
	"strings"
	"testing"

	"thermocline/cmd/clustercmd"
	"thermocline/ingest/cluster"
	"thermocline/metadata"
)

// TestReplicasKnowWhoIsAlive: whatever the last word of the metadata store was.
func TestReplicasKnowWhoIsAlive(t *testing.T) {
	brokers := startBrokers(t, 3)
	c := cluster.Shards{View: brokers[0].view, Replicas: brokers[0].replicas}
	expect := func(id metadata.BrokerID, alive bool) {
		t.Helper()
		until(t, func() error {
			stale := *c.View.Cluster().Broker(id)
			stale.Alive = !alive
			if c.SeemsAlive(c.View.Cluster(), &stale) != alive {
				return fmt.Errorf("expected that broker %d seems alive: %v", id, alive)
			}
			return nil
		})
	}
	expect(3, true)
	if err := brokers[2].Close(); err != nil {
		t.Fatal(err)
	}
	expect(3, false)
	expect(2, true)
}

func TestWhoIsDrainedAndGoneIsNotMissed(t *testing.T) {
	t.Parallel()
	first := startBrokers(t, 1, "cluster.balance.enable", "false")[0]
	other, err := metadata.Register(t.Context(), first.store, metadata.RegisterOptions{Broker: metadata.Broker{ID: 4, Replica: 44}})
	if err != nil {
		t.Fatal(err)
	}
	if err := other.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	expect := func(brokers int, advised bool) {
		t.Helper()
		until(t, func() error {
			c := first.station.Cluster()
			if len(c.Brokers) != brokers || len(first.Status().Brokers) != brokers || strings.Contains(fmt.Sprint(c.Findings), "broker drain 4") != advised {
				return fmt.Errorf("expected %d brokers, found %+v, %v", brokers, c.Brokers, c.Findings)
			}
			if n := c.Shards[0].Partitions; n != 0 {
				return fmt.Errorf("%d partitions, and no topic", n)
			}
			return nil
		})
	}
	expect(2, true)
	drain := clustercmd.Drain()
	drain.SetArgs([]string{"4", "-b", first.KafkaAddr()})
	drain.SetOut(t.Output())
	until(t, func() error { return drain.ExecuteContext(t.Context()) })
	expect(1, false)
}
