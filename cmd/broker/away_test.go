package broker

import (
	"fmt"
	"testing"

	"thermocline/metadata"
)

// TestReplicasKnowWhoIsAlive: whatever the last word of the metadata store was.
func TestReplicasKnowWhoIsAlive(t *testing.T) {
	brokers := startBrokers(t, 3)
	c := &cluster{self: 1, view: brokers[0].view, replicas: brokers[0].replicas}
	expect := func(id metadata.BrokerID, alive bool) {
		t.Helper()
		until(t, func() error {
			stale := *c.view.Cluster().Broker(id)
			stale.Alive = !alive
			if c.seemsAlive(c.view.Cluster(), &stale) != alive {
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
