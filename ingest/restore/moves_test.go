package restore

import (
	"testing"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/object/memory"
)

// A site grows after its last copy and is lost. The promoted site grows too, and its new shard gets the same number.
func TestAddedShardsOfTwoLivesShareNoProducerIDs(t *testing.T) {
	firstIn := func(info metadata.ClusterInfo) int64 {
		first, err := FirstOfAddedTo(t.Context(), memory.New(memory.Options{}), info, 7, metadata.SnapshotPointer{})
		if err != nil {
			t.Fatal(err)
		}
		return partition.StoredOf(first.State.(*partition.Set)).ProducerIDs()
	}

	begun := []int64{firstIn(metadata.ClusterInfo{ID: cluster, Owner: "first"})}
	if begun[0] != 0 {
		t.Errorf("expected a cluster that was never restored to begin at 0, found %d", begun[0])
	}

	for _, owner := range []string{"second", "beside the second", "third"} {
		info := metadata.ClusterInfo{ID: cluster, Owner: owner, Restored: metadata.Restoration{Cut: 5}}
		first := firstIn(info)
		if again := firstIn(info); again != first {
			t.Errorf("%s: expected all replicas to begin at %d, found %d", owner, first, again)
		}

		for _, other := range begun {
			if max(first-other, other-first) < Above {
				t.Errorf("%s: expected producer ids far from %d, found %d", owner, other, first)
			}
		}
		begun = append(begun, first)
	}
}
