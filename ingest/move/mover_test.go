package move_test

import (
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// wanted is a world without faults in which partition 0, with a record, is to go from shard 1 to 2.
func wanted(t *testing.T) (w *world, source, target *leader) {
	w = newWorld(1, bugs{})
	t.Cleanup(w.view.Close)
	w.calm = true
	w.logs[0].produce(w.shards[1], 0, 0)
	_, err := metadata.UpdateTopic(ctx, w.meta, "t", func(t *metadata.Topic) error { t.Want(0, 2); return nil })
	must(err)
	w.see()
	return w, w.leaders[0], w.leaders[1]
}

// Lent records are found by the lender's newest snapshot, and an idle shard stores no other.
func TestLenderReplacesADamagedSnapshot(t *testing.T) {
	w, source, _ := wanted(t)
	w.settle()
	source.m.stored = nil
	if source.work(); source.m.stored == nil {
		t.Error("the snapshot stays damaged")
	}
}

func TestWritersDoNotWaitForADeadTarget(t *testing.T) {
	w, source, target := wanted(t)
	source.work()
	target.work()
	if source.work(); w.logs[0].produce(source.m, 0, 0) {
		t.Fatal("the partition is not frozen")
	}
	w.now = w.now.Add(10 * time.Second)
	if source.work(); !w.logs[0].produce(source.m, 0, 0) {
		t.Error("the partition stays frozen")
	}
}

func TestMoveEndsWithACut(t *testing.T) {
	w, source, target := wanted(t)
	for range 10 {
		source.work()
		target.work()
	}
	if rows := w.view.Cluster().Moves; rows[2].Phase != metadata.MoveDone {
		t.Errorf("expected a move that waits for a cut, found %+v", rows)
	}
}

func TestNothingMovesBesideAnOldBroker(t *testing.T) {
	w, source, _ := wanted(t)
	now := w.past[len(w.past)-1]
	now.cluster = metadata.NewCluster(now.cluster.Info, []*metadata.Broker{{ID: 1, Alive: true, StateVersion: 3}}, now.cluster.Shards, nil)
	if source.work(); len(w.view.Cluster().Moves) > 0 {
		t.Error("a move has begun")
	}
}

func TestWhatArrivedOfADeletedTopicGoes(t *testing.T) {
	w, _, target := wanted(t)
	w.settle()
	w.deleted = topicID
	target.work()
	if _, here := target.set.View(partition.Key{Topic: topicID}); here {
		t.Error("the partition stays")
	}
}
