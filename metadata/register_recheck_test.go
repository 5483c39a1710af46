package metadata_test

import (
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

func TestARecheckTakesANewLeaseOnlyIfTheRowIsGone(t *testing.T) {
	for name, c := range map[string]struct{ reader, outage, signedOff bool }{
		"registered":        {},
		"signed off":        {signedOff: true},
		"a reader":          {reader: true},
		"the store is away": {outage: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			store := memory.New()
			r := register(t.Context(), t, store, metadata.Broker{ID: 1, Replica: 1, Reader: c.reader})
			before := r.Lease()
			if c.signedOff {
				if err := metadata.SignAllOff(t.Context(), store); err != nil {
					t.Fatal(err)
				}
			}

			store.SetUnavailable(c.outage)
			r.Recheck()
			synctest.Wait()
			store.SetUnavailable(false)
			<-time.After(time.Minute)

			if changed := r.Lease() != before; changed != c.signedOff {
				t.Errorf("%s: expected a new lease: %v", name, c.signedOff)
			}
		})
	}
}
