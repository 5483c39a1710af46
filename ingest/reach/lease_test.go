package reach

import (
	"context"
	"testing"
	"testing/synctest"

	"thermocline/metadata"
)

type neverSuspended struct{ Registration }

func (neverSuspended) Suspended() error { return nil }

func TestARunningWatchNoticesALapsedLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*round)
		defer cancel()

		handed := false
		yes := func() bool { return true }
		w := Watch{
			Registration: neverSuspended{}, Leads: yes, Current: yes, Lapsed: yes,
			Others:   func() []metadata.ReplicaID { return []metadata.ReplicaID{2} },
			HandOver: func([]metadata.ReplicaID) { handed = true },
		}
		w.Run(ctx)

		if !handed {
			t.Error("expected a handover, found none")
		}
	})
}

// An older release takes a full store for one that works, and says so.
func TestAFullStoreIsNoFaultOfThisBroker(t *testing.T) {
	for _, full := range []bool{false, true} {
		w := Watch{
			Current: func() bool { return false },
			Full:    func() bool { return full },
			Ask:     func(context.Context, metadata.ReplicaID, []byte) ([]byte, error) { return []byte(present), nil },
		}
		for range patience {
			w.checkStore(t.Context(), []metadata.ReplicaID{2})
		}

		if w.store.own == full {
			t.Errorf("full: %v: found that it blames itself: %v", full, w.store.own)
		}
	}
}
