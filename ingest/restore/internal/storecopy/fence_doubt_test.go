package storecopy

import (
	"errors"
	"testing"
	"testing/synctest"

	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

func TestASiteStaysClosedUnlessItsOwnCheckpointIsSeen(t *testing.T) {
	for name, c := range map[string]struct{ damagedMarker, listingFails, noReplicas bool }{
		"the marker is damaged":            {damagedMarker: true},
		"the checkpoints cannot be listed": {listingFails: true},
		"the broker has no closed replica": {noReplicas: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, own := t.Context(), faulty.New(memory.New(memory.Options{}), 1)
			own.SetHook(func(op faulty.Op) error {
				if c.listingFails && op.Kind == object.OpList {
					return object.ErrUnavailable
				}
				return nil
			})

			must(t, WriteHandover(ctx, own, cluster, "old", (*Handover)(nil).Next(Replaced, "b")))
			f := runFence(t, own, nil)
			if c.noReplicas {
				f.WatchShards(func() uint64 { return 0 })
			}
			twoLooks()

			if c.damagedMarker {
				must(t, WriteJSON(ctx, own, format.MarkerKey, "no marker"))
			} else {
				must(t, marker.Write(ctx, own, format.Marker{Cluster: cluster, ID: "s"}))
			}
			must(t, remove(ctx, own, bothKeys))

			if twoLooks(); !f.Closes() {
				t.Errorf("%s: expected a refusal, found none", name)
			}
		})
	}
}

// The registry would acknowledge a schema that a promoted site may lack.
func TestALookThatFailsDoesNotShowThatASiteIsOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own := faulty.New(memory.New(memory.Options{}), 1)
		must(t, marker.Write(t.Context(), own, format.Marker{Cluster: cluster, ID: "s"}))
		f := runFence(t, own, nil)
		must(t, f.RefusalNow(t.Context()))

		own.SetHook(func(faulty.Op) error { return object.ErrUnavailable })
		if err := f.RefusalNow(t.Context()); !errors.Is(err, object.ErrUnavailable) {
			t.Errorf("expected an outage, found %v", err)
		}
	})
}
