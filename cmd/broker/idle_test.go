package broker

import (
	"errors"
	"log/slog"
	"testing"

	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// A store whose keys may no longer write still serves reads, and an idle cluster has no upload that could fail.
func TestAnIdleClusterNoticesAStoreThatRefusesWrites(t *testing.T) {
	t.Parallel()
	objects := faulty.New(memory.New(memory.Options{}), 1)
	b, err := Start(t.Context(), Options{
		Config: brokerConfig(t, 1, 1), Metadata: metadatamemory.New(),
		Uploads: object.NewCounted(objects), Cold: object.NewCounted(objects), Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	}()
	well := func() error { return says(b.station.Cluster().Health, "All is well") }
	until(t, well)

	objects.SetHook(func(op faulty.Op) error {
		if op.Kind == object.OpPut {
			return errors.New("this key is read-only")
		}
		return nil
	})
	until(t, func() error {
		health := b.station.Cluster().Health
		return errors.Join(says(health.What, "object store is failing"), says(health.Do, "this key is read-only"))
	})

	objects.SetHook(nil)
	until(t, well)
}
