package metadata_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

// silentLeases is a store whose requests for a lease can time out while reads work.
type silentLeases struct {
	metadata.Store
	silent atomic.Bool
}

func (s *silentLeases) Lease(ctx context.Context, ttl time.Duration) (*metadata.Lease, error) {
	if s.silent.Load() {
		return nil, metadata.ErrUnavailable
	}
	return s.Store.Lease(ctx, ttl)
}

func TestATimeoutSaysNothingOfRoom(t *testing.T) {
	for _, full := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			rows := &fillable{Store: memory.New()}
			rows.full.Store(full)
			store := &silentLeases{Store: rows}
			view, err := metadata.OpenView(t.Context(), store, metadata.ViewOptions{CheckRoomEvery: time.Second})
			if err != nil {
				t.Fatal(err)
			}
			defer view.Close()

			<-time.After(time.Minute)
			store.silent.Store(true)
			<-time.After(time.Minute)

			if h := view.Health(); h.Full != full || h.Healthy == full {
				t.Errorf("expected a full store: %v, found %+v", full, h)
			}
		})
	}
}

func TestAViewKnowsWhenAFullStoreFellSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rows := memory.New()
		store := &fillable{Store: rows}
		store.full.Store(true)
		view, err := metadata.OpenView(t.Context(), store, metadata.ViewOptions{CheckRoomEvery: time.Second})
		if err != nil {
			t.Fatal(err)
		}
		defer view.Close()

		<-time.After(time.Minute)
		rows.SetUnavailable(true)
		<-time.After(time.Minute)

		if h := view.Health(); h.Full || time.Since(h.LastFull).Round(time.Minute) != time.Minute {
			t.Errorf("expected a store that was last full a minute ago, found %+v", h)
		}
	})
}
