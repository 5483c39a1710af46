package replacement

import (
	"context"
	"testing"

	"thermocline/metadata"
)

func TestAMoveWaitsUntilItsUploadHasEnded(t *testing.T) {
	w := newWorld(t, 1)
	w.write(1)
	w.register(on(1))

	at, _ := w.nodes[on(1).ID].Get(testShard)
	row := *w.view.Cluster().Shard(testShard)
	row.Replacing = &metadata.Replacement{Old: on(1), New: on(2)}

	finish := make(chan struct{})
	u := uploads{o: Options{View: w.view, UploadTail: func(context.Context, metadata.ShardID) { <-finish }}}
	for pass := range 2 {
		if u.ended(t.Context(), at, &row) {
			t.Errorf("pass %d: expected the move to wait", pass)
		}
	}

	close(finish)
	u.running.Wait()
	if !u.ended(t.Context(), at, &row) {
		t.Error("expected the move to go on after the upload")
	}
}

func TestAShardLacksTheReplicaOfABrokerWithANewDisk(t *testing.T) {
	w := newWorld(t, 1)
	w.register(metadata.Replica{ID: joining, Broker: 1})

	if c := w.view.Cluster(); !lacksAReplica(c, c.Shard(testShard)) {
		t.Error("expected the replica to count as lost, although its broker is alive")
	}
}
