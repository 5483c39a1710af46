package metadata_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

// fillable is a store that grants no lease while it is full.
type fillable struct {
	metadata.Store
	full  atomic.Bool
	asked atomic.Int32
}

func (s *fillable) Lease(ctx context.Context, ttl time.Duration) (*metadata.Lease, error) {
	s.asked.Add(1)
	if s.full.Load() {
		return nil, errors.Join(metadata.ErrFull, metadata.ErrUnavailable)
	}
	return s.Store.Lease(ctx, ttl)
}

func TestALapseCountsOnlyIfTheStoreGrantsLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, rows := t.Context(), memory.New()
		ofView, ofLiving, ofDead := &fillable{Store: rows}, &fillable{Store: rows}, &fillable{Store: rows}
		diesEarly := register(ctx, t, ofDead, metadata.Broker{ID: 0, Replica: 1})
		diesLater := register(ctx, t, ofDead, metadata.Broker{ID: 1, Replica: 2})
		lives := register(ctx, t, ofLiving, metadata.Broker{ID: 2, Replica: 3})
		ofDead.full.Store(true)

		view, err := metadata.OpenView(ctx, ofView, metadata.ViewOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer view.Close()

		expect := func(after time.Duration, full bool, alive ...bool) {
			t.Helper()
			<-time.After(after)

			if h := view.Health(); h.Full != full || h.Healthy == full {
				t.Errorf("expected a full store: %v, found %+v", full, h)
			}
			for id, want := range alive {
				if view.Cluster().Alive(metadata.BrokerID(id)) != want {
					t.Errorf("expected broker %d to be alive: %v", id, want)
				}
			}
		}

		expect(time.Minute, false, true, true, true)
		rows.Expire(diesEarly.Lease())
		expect(time.Minute, false, false, true, true)
		if n := ofView.asked.Load(); n != 1 {
			t.Errorf("expected one request for a lease after one lapse, found %d", n)
		}

		ofView.full.Store(true)
		ofLiving.full.Store(true)
		rows.Expire(lives.Lease())
		expect(time.Minute, true, false, true, true)
		rows.Expire(diesLater.Lease())
		expect(time.Minute, true, false, true, true)

		ofView.full.Store(false)
		ofLiving.full.Store(false)
		expect(metadata.DefaultLeaseTTL/2, false, false, true, true)
		expect(time.Minute, false, false, false, true)
	})
}

func TestAFullStoreIsFoundWithoutALapse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const every = 10 * time.Second
		store := &fillable{Store: memory.New()}
		view, err := metadata.OpenView(t.Context(), store, metadata.ViewOptions{CheckRoomEvery: every})
		if err != nil {
			t.Fatal(err)
		}
		defer view.Close()

		<-time.After(6 * every)
		if n := store.asked.Load(); n != 6 {
			t.Errorf("expected six requests for a lease, found %d", n)
		}

		for _, full := range []bool{true, false} {
			store.full.Store(full)
			<-time.After(every)
			synctest.Wait()

			if h := view.Health(); h.Full != full || h.Healthy == full {
				t.Errorf("expected a full store: %v, found %+v", full, h)
			}
		}
	})
}
