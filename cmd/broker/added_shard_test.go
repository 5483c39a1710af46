package broker

import (
	"testing"

	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/object/memory"
)

// The lost cluster may have added a shard with that number too, which has counted from 0.
func TestAShardThatIsAddedAfterARestoreHasProducerIDsOfItsOwn(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	objects := memory.New(memory.Options{})
	brokers, stop := together(t, metadatamemory.New(), objects)
	archived(t, brokers)
	stop()

	o := restore.Options{Store: objects, Say: t.Logf}
	plan, err := restore.Look(t.Context(), o)
	must(err)
	must(plan.Carry(t.Context(), o, 0))

	brokers, _ = together(t, metadatamemory.New(), objects, "cluster.balance.enable", "false")
	b := brokers[0]
	added := metadata.Shard{ID: 4, Added: true, Pinned: true, Home: b.id, Replicas: []metadata.Replica{{ID: b.replica, Broker: b.id}}}
	_, err = metadata.CreateShards(t.Context(), b.store, metadata.Guard{Key: "none"}, []metadata.Shard{added})
	must(err)

	must(b.view.WaitFor(t.Context(), func() bool { return !b.view.Cluster().Unbegun(&added) }))
	archived(t, brokers)

	plan, err = restore.Look(t.Context(), o)
	must(err)
	if s := plan.Shards[len(plan.Shards)-1]; s.ID != uint32(added.ID) || partition.StoredOf(s.State).ProducerIDs() < 100*restore.Above {
		t.Errorf("expected shard %d with producer ids far from 0, found shard %d with %d", added.ID, s.ID, partition.StoredOf(s.State).ProducerIDs())
	}
}
