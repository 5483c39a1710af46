package metadata_test

import (
	"testing"
	"testing/synctest"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

// viewInOutage has lost its store, in which broker 2 leads shard 7 in term 5, and broker 1 has no lease.
func viewInOutage(t *testing.T) *metadata.View {
	t.Helper()
	ctx, store := t.Context(), memory.New()
	registration, err := metadata.Register(ctx, store, metadata.RegisterOptions{Broker: metadata.Broker{ID: 1, Replica: 1}})
	if err != nil {
		t.Fatal(err)
	}
	if err := registration.Close(ctx); err != nil {
		t.Fatal(err)
	}
	if err := metadata.WriteHint(ctx, store, metadata.LeaderHint{Shard: 7, Broker: 2, Term: 5}); err != nil {
		t.Fatal(err)
	}

	view, err := metadata.OpenView(ctx, store, metadata.ViewOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(view.Close)

	store.SetUnavailable(true)
	if err := view.WaitFor(ctx, func() bool { return !view.Health().Healthy }); err != nil {
		t.Fatal(err)
	}
	return view
}

func TestANewLeaderCanChangeItsInSyncSetDuringAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		view := viewInOutage(t)
		for _, inSync := range [][]metadata.BrokerID{{1, 2, 3}, {1, 3}} {
			want := metadata.LeaderHint{Shard: 7, Broker: 1, Term: 6, InSync: inSync}
			view.NoteLeaders([]metadata.LeaderHint{want})

			if found, _ := view.Cluster().Leader(7); !found.Equal(want) {
				t.Errorf("expected %+v, found %+v", want, found)
			}
		}
	})
}

func TestADeposedLeaderWithoutALeaseStaysAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for term, want := range map[uint64]bool{4: false, 6: true} {
			view := viewInOutage(t)
			view.NoteLeaders([]metadata.LeaderHint{{Shard: 7, Broker: 1, Term: term}})

			if view.Cluster().Alive(1) != want {
				t.Errorf("expected the leader of term %d to be alive: %v", term, want)
			}
		}
	})
}
