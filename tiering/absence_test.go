package tiering_test

import (
	"math/rand"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
)

func TestAStoreThatShowsNothingHasLostNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shard, inner := tieringtest.New(1), memory.New(memory.Options{})
		if err := marker.Write(t.Context(), inner, format.Marker{Cluster: cluster, ID: "id"}); err != nil {
			t.Fatal(err)
		}

		store := faulty.New(inner, 1)
		o := options(shard, marker.ProvingAbsence(store))
		o.Tick, o.BackoffMin, o.BackoffMax = time.Second, time.Second, time.Minute
		sealer := start(t, o)
		roll(t, shard, sealer, rand.New(rand.NewSource(1)), 16, 4)
		settle(t, sealer)
		before := shard.Manifest()

		for _, key := range inner.Keys() {
			store.SetObject(key, faulty.Ailment{Lost: true})
		}
		<-time.After(2 * time.Hour)
		if after := shard.Manifest(); !reflect.DeepEqual(after, before) {
			t.Fatalf("expected the directory %+v, found %+v", before, after)
		}

		// With the marker, the store is believed. The fence object is made from the runs, so none may have been given up.
		for _, key := range inner.Keys() {
			store.SetObject(key, faulty.Ailment{Lost: key == format.ObjectKey(cluster, before.Fence.Key)})
		}
		<-time.After(2 * time.Hour)
		if shard.Manifest().Fence.Key == before.Fence.Key {
			t.Error("expected a new fence object in the place of the lost one")
		}
	})
}
