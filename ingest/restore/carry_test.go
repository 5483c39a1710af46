package restore

import (
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/object/memory"
)

func TestObjectsFromTheFutureDoNotProlongTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ahead := 3 * time.Hour
		f := newFormer(t)
		f.store = memory.New(memory.Options{Now: func() time.Time { return time.Now().Add(ahead) }})
		f.topic("kept", 1)
		f.cut()
		ahead = 0

		began := time.Now()
		f.must(looked(t, f.store, time.Time{}).Carry(t.Context(), Options{Store: f.store, Say: t.Logf}, Quiet))
		if waited := time.Since(began); waited < Quiet || waited > Quiet+look {
			t.Errorf("expected a wait of %v, found %v", Quiet, waited)
		}
	})
}
