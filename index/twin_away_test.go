package index_test

import (
	"testing"
	"testing/synctest"

	"thermocline/index"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
)

// A replay goes on behind what is lost, so it would leave out records that the second copy still lists.
func TestARunIsNotLostWhileItsSecondCopyIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := fill(t, 12, 18, 2, small)
		p := b.partition(0)
		run := p.Manifest.Runs[0]
		replace(t, b.mem, format.ObjectKey(cluster, run.Key), nil)

		store, twin := faulty.New(b.mem, 1), twinOf(t, run)
		store.SetHook(func(op faulty.Op) error {
			if op.Key == twin {
				return object.ErrUnavailable
			}
			return nil
		})

		_, err := newReader(t, store, index.Options{}).Read(t.Context(), index.ReadRequest{Partition: p, MinOne: true})
		if !index.Retriable(err) {
			t.Errorf("expected an error that may pass, found %v", err)
		}
	})
}
