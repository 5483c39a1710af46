package replacement

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"thermocline/ingest/replica"
	"thermocline/metadata"
)

func (w *world) noteUpload(ctx context.Context, replicas *replica.Replicas) {
	w.uploads.Add(1)

	r, _ := replicas.Get(testShard)
	status, _ := r.Status(ctx)
	if slices.Contains(slices.Concat(status.Voters, status.Learners), uint64(joining)) {
		w.lateUploads.Add(1)
	}
}

func (w *world) register(at metadata.Replica) {
	broker := metadata.Broker{ID: at.Broker, Replica: at.ID}
	registration, err := metadata.Register(w.t.Context(), w.meta, metadata.RegisterOptions{Broker: broker, TTL: time.Hour})
	w.must(err)
	w.t.Cleanup(func() { w.must(registration.Close(context.Background())) })

	w.until(func() error {
		if !w.view.Cluster().Alive(at.Broker) {
			return errors.New("the view lacks the broker")
		}
		return nil
	})
}

func TestTheTailIsUploadedBeforeAReplicaMoves(t *testing.T) {
	w := newWorld(t, 3)
	w.write(1)
	for broker := 1; broker <= 3; broker++ {
		w.register(on(broker))
	}
	w.join(4)

	w.plan(metadata.Replacement{Old: on(3), New: metadata.Replica{ID: joining, Broker: 4}})
	w.until(w.has(on(1).ID, on(2).ID, joining))

	if w.uploads.Load() != 1 || w.lateUploads.Load() > 0 {
		t.Errorf("expected one upload before the copy, found %d, of which %d were later", w.uploads.Load(), w.lateUploads.Load())
	}
}

func TestAShardThatLacksAReplicaWaitsForNoUpload(t *testing.T) {
	w := newWorld(t, 3)
	w.write(1)
	w.register(on(1))
	w.register(on(3))
	w.join(4)

	w.plan(metadata.Replacement{Old: on(3), New: metadata.Replica{ID: joining, Broker: 4}})
	w.until(w.has(on(1).ID, on(2).ID, joining))

	if n := w.uploads.Load(); n > 0 {
		t.Errorf("expected no upload, found %d", n)
	}
}
