package reach

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

func TestTheLeaderOfTheHighestTermCountsDuringAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}

		ctx, store := t.Context(), memory.New()
		for id := range metadata.BrokerID(4) {
			broker := metadata.Broker{ID: id + 1, Replica: metadata.ReplicaID(id + 1)}
			registration, err := metadata.Register(ctx, store, metadata.RegisterOptions{Broker: broker})
			must(err)
			must(registration.Close(ctx))
		}

		stored := metadata.LeaderHint{Shard: 7, Broker: 4, Term: 5}
		must(metadata.WriteHint(ctx, store, stored))
		view, err := metadata.OpenView(ctx, store, metadata.ViewOptions{})
		must(err)
		defer view.Close()

		var requests atomic.Int32
		go FollowLeaders(ctx, view, func(ctx context.Context, to metadata.ReplicaID, _ []byte) ([]byte, error) {
			requests.Add(1)
			switch to {
			case 1:
				return []byte(`L[{"shard":7,"broker":1,"term":7,"in_sync":[1,3]}]`), nil
			case 2: // It was deposed, does not know it, and responds last.
				<-time.After(time.Millisecond)
				return LeadersResponse([]metadata.LeaderHint{{Shard: 7, Broker: 2, Term: 6}}), nil
			case 3: // an older release
				return []byte{1}, nil
			}
			<-ctx.Done()
			return nil, ctx.Err()
		})

		expect := func(after time.Duration, want metadata.LeaderHint) {
			t.Helper()
			<-time.After(after)
			if found, _ := view.Cluster().Leader(7); !found.Equal(want) {
				t.Errorf("expected %+v, found %+v", want, found)
			}
		}

		expect(time.Minute, stored)
		if n := requests.Load(); n > 0 {
			t.Errorf("expected no request while the store is well, found %d", n)
		}

		heard := metadata.LeaderHint{Shard: 7, Broker: 1, Term: 7, InSync: []metadata.BrokerID{1, 3}}
		store.SetUnavailable(true)
		expect(time.Minute+round/4, heard)
		if c := view.Cluster(); !c.Alive(1) || c.Alive(4) {
			t.Error("expected that the leader counts as alive without a lease, and the silent broker does not")
		}

		if found := view.StoredLeader(7); !found.Equal(stored) {
			t.Errorf("expected the store's own hint, found %+v", found)
		}

		store.SetUnavailable(false)
		expect(round, heard)
		expect(time.Minute, stored)

		store.SetUnavailable(true)
		expect(time.Minute, heard)
		store.SetUnavailable(false)
		heard.InSync = []metadata.BrokerID{1, 2, 3}
		must(metadata.WriteHint(ctx, store, heard))
		expect(2*round, heard)
	})
}
