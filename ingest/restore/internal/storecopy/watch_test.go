package storecopy

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/object/memory"
)

func TestACopyAgesWhenItsCopierStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const name = "watched"
		store := memory.Shared(name, memory.Options{})
		_, err := store.Delete(t.Context(), stateKeys(cluster))
		must(t, err)

		w := NewWatcher("memory:"+name, cluster)
		w.OfLife("")
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go w.Run(ctx)

		expect := func(after, age time.Duration, hasPoint bool) {
			t.Helper()
			<-time.After(after)
			synctest.Wait()
			if seen := w.Sighting(); seen.Age != age || (seen.Point != nil) != hasPoint || (seen.Failure == "") != hasPoint {
				t.Errorf("expected the age %v, and a point: %v; found %+v", age, hasPoint, seen)
			}
		}

		expect(time.Hour, time.Hour, false)
		must(t, writeState(t.Context(), store, cluster, &State{Points: []Point{{Checkpoint: 1, Shards: map[uint32]Reach{}, AsOf: time.Now()}}}))
		expect(watchEvery, watchEvery, true)
		expect(time.Hour, time.Hour+watchEvery, true)

		// The copier's clock has jumped ahead before it stopped.
		must(t, writeState(t.Context(), store, cluster, &State{Points: []Point{{Checkpoint: 2, Shards: map[uint32]Reach{}, AsOf: time.Now().Add(48 * time.Hour)}}}))
		expect(watchEvery, 0, true)
		expect(time.Hour, time.Hour, true)

		// The copier follows another site.
		must(t, writeState(t.Context(), store, cluster, &State{Points: []Point{{Checkpoint: 3, Owner: "other", Shards: map[uint32]Reach{}, AsOf: time.Now()}}}))
		expect(watchEvery, 3*time.Hour+3*watchEvery, false)
	})
}
