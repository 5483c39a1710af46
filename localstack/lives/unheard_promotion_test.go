package lives

import (
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
)

// The keys of the old store may only read, and no broker looks into the copy.
func TestAPlannedPromotionDoesNotWaitLongForASiteThatCannotHearOfIt(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))

		old := faulty.New(s.bucket.Store, 1)
		old.SetHook(func(op faulty.Op) error {
			if op.Kind == object.OpPut {
				return object.NewError("put", op.Key, object.ErrDenied, nil)
			}
			return nil
		})

		began := time.Now()
		_, _, err := s.open(s.to.Store, old).Planned(s.ctx, 10*time.Minute)
		s.expect(err, nil, "have store.copy.url")
		if waited := time.Since(began); waited > time.Minute {
			s.failf("expected it to give up within a minute, found %v", waited)
		}
	})
}
