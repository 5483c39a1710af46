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
