package broker

import (
	"fmt"
	"testing"

	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/wal/shard"
)

func TestAllBrokersLearnOfAnElectionWithoutTheMetadataStore(t *testing.T) {
	t.Parallel()
	brokers := startBrokers(t, 4, "shard.replicas", "3")
	wiretest.Eventually(t, "broker 1 leads a shard", func() bool { return len(brokers[0].replicas.Led()) > 0 })

	store := brokers[0].store.(*metadatamemory.Store)
	store.SetUnavailable(true)
	defer store.SetUnavailable(false)
	brokers[0].replicas.Fail(shard.ErrStopped)

	for _, b := range brokers[1:] {
		for _, row := range b.view.Cluster().Shards {
			until(t, func() error {
				if hint, known := b.view.Cluster().Leader(row.ID); !known || hint.Broker == brokers[0].id {
					return fmt.Errorf("broker %d names broker %d as the leader of shard %d", b.id, hint.Broker, row.ID)
				}
				return nil
			})
		}
	}
}

// A recovery of the embedded etcd does that to the survivors that were left running.
func TestABrokerThatWasSignedOffRegistersAgain(t *testing.T) {
	t.Parallel()
	b := startBrokers(t, 1)[0]
	if err := metadata.SignAllOff(t.Context(), b.store); err != nil {
		t.Fatal(err)
	}

	until(t, func() error {
		row, err := metadata.FindBroker(t.Context(), b.store, b.id)
		if err == nil && !row.Alive {
			return fmt.Errorf("broker %d is not registered", b.id)
		}
		return err
	})
}
