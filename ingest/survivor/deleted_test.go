package survivor

import (
	"testing"

	"thermocline/ingest/archive"
	"thermocline/metadata"
	rows "thermocline/metadata/memory"
	"thermocline/tiering/format"
)

// The log has a topic that the metadata lack. It was deleted only if they have seen a checkpoint with it.
func TestCheckpointProvesADeletionOnlyIfItWasSeen(t *testing.T) {
	const first = 70 // of the checkpoints that have the topic
	for _, seen := range []uint64{first - 1, first} {
		r, then := newRuin(t), rows.New()
		r.record(lastTerm, true, 2, 3)
		_, err := metadata.EnsureCluster(t.Context(), then, metadata.ClusterInfo{ID: "c"})
		r.must(err)
		snapshot := r.archive(lastTerm, stateOf(t, 1, made))
		for number := uint64(1); number <= first; number++ {
			if number == first {
				_, err := metadata.CreateTopic(t.Context(), then, metadata.Topic{Name: "new", ID: newTopic.Topic, Shards: []metadata.ShardID{1, 1}})
				r.must(err)
			}
			archived, err := metadata.ReadArchived(t.Context(), then)
			r.must(err)
			checkpoint := &format.Cut{Cluster: "c", Number: number, Snapshots: []format.CutSnapshot{snapshot}}
			for _, row := range archived.Rows {
				checkpoint.Rows = append(checkpoint.Rows, format.CutRow{Key: row.Key, Value: row.Value})
			}
			_, err = archive.WriteCut(t.Context(), r.ledger.Store, checkpoint)
			r.must(err)
		}
		r.must(metadata.WriteCuts(t.Context(), r.meta, metadata.Guard{Key: "none"}, &metadata.Cuts{Newest: seen}))
		r.must(r.recover(true, func(*Plan) {}))
		if _, err := metadata.GetTopic(t.Context(), r.meta, "new"); (err == nil) != (seen < first) {
			t.Errorf("the metadata have seen checkpoint %d: expected the topic back: %v, found %v", seen, seen < first, err)
		}
	}
}
