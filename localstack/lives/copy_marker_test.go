package lives

import (
	"slices"
	"testing"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
)

// Brokers take a marker without a copier's state for their own store.
func TestANewCopyHasItsStateBeforeItsMarker(t *testing.T) {
	inScene(t, func(s scene) {
		to := faulty.New(s.to.Store, 1)
		to.SetHook(func(op faulty.Op) error {
			if op.Kind == object.OpPut && op.Key == format.MarkerKey {
				return object.NewError("put", op.Key, object.ErrDenied, nil)
			}
			return nil
		})

		s.expect(s.round(restore.CopyOptions{To: to}), object.ErrDenied, "")
		if keys := s.to.Keys(); !slices.Contains(keys, restore.CopyStateKey(clusterID)) {
			s.failf("expected the state, found %v", keys)
		}

		s.must(s.round(restore.CopyOptions{}))
		s.open(s.to.Store, nil)
	})
}
