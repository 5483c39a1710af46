package storecopy

import (
	"testing"
	"testing/synctest"

	"thermocline/ingest/archive"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object/memory"
)

func TestAMarkerThatIsWrittenIntoAnEmptiedStoreOpensNoSite(t *testing.T) {
	copied, promoted := []string{StateKey(cluster)}, []string{StateKey(cluster), PromotedKey(cluster)}

	for name, c := range map[string]struct {
		// owner is that of the store's checkpoint. Without one it has none.
		owner                       string
		beside                      []string
		remade, cancelled, isClosed bool
	}{
		"by store mark":                   {owner: "old", remade: true, isClosed: true},
		"by hand":                         {isClosed: true},
		"with an earlier cancellation":    {remade: true, cancelled: true, isClosed: true},
		"a late cancellation alone":       {owner: "old", cancelled: true, isClosed: true},
		"by the copier of a backup":       {owner: "old", beside: copied, isClosed: true},
		"by the promoted site's copier":   {owner: "new", beside: copied, isClosed: true},
		"by going back":                   {owner: "newer", beside: promoted, isClosed: true},
		"on another disk":                 {owner: "old"},
		"on another disk, after a return": {owner: "old", beside: promoted},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, own := t.Context(), memory.New(memory.Options{})
			earlier := (*Handover)(nil).Next(Cancelled, "c")
			h := earlier.Next(Replaced, "b")
			must(t, WriteHandover(ctx, own, cluster, "old", h))
			running := runFence(t, own, nil)
			twoLooks()

			for _, key := range c.beside {
				must(t, WriteJSON(ctx, own, key, "an object"))
			}
			if c.owner != "" {
				_, err := archive.WriteCut(ctx, own, &format.Cut{Cluster: cluster, Number: 1, Owner: c.owner})
				must(t, err)
			}
			must(t, marker.Write(ctx, own, format.Marker{Cluster: cluster, ID: "s", Remade: c.remade}))
			must(t, remove(ctx, own, []string{HandoverKey(cluster, "old")}))
			if c.cancelled {
				must(t, WriteHandover(ctx, own, cluster, "old", earlier))
			}

			restarted := runFence(t, own, nil)
			restarted.WatchShards(func() uint64 { return h.Token })
			if twoLooks(); running.Closes() != c.isClosed || restarted.Closes() != c.isClosed {
				t.Errorf("%s: expected refusals: %v, found %v and %v", name, c.isClosed, running.Refusal(), restarted.Refusal())
			}

			must(t, WriteHandover(ctx, own, cluster, "old", h.Next(Cancelled, "b")))
			if twoLooks(); running.Closes() || restarted.Closes() {
				t.Errorf("%s: after a cancellation, found the refusals %v and %v", name, running.Refusal(), restarted.Refusal())
			}
		})
	}
}
