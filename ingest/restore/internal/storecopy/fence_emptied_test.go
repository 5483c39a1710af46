package storecopy

import (
	"testing"
	"testing/synctest"

	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object/memory"
)

func TestAMarkerThatIsWrittenIntoAnEmptiedStoreOpensNoSite(t *testing.T) {
	for name, c := range map[string]struct {
		remade, closed bool
		beside         []string
	}{
		"by store mark":                   {remade: true, closed: true},
		"by a copier":                     {beside: []string{StateKey(cluster)}, closed: true},
		"on another disk":                 {},
		"on another disk, after a return": {beside: []string{StateKey(cluster), PromotedKey(cluster)}},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, own := t.Context(), memory.New(memory.Options{})
			h := (*Handover)(nil).Next(Replaced, "b")
			must(t, WriteHandover(ctx, own, cluster, "old", h))
			running := runFence(t, own, nil)
			twoLooks()

			for _, key := range c.beside {
				must(t, WriteJSON(ctx, own, key, "an object"))
			}
			must(t, marker.Write(ctx, own, format.Marker{Cluster: cluster, ID: "s", Remade: c.remade}))
			must(t, remove(ctx, own, []string{HandoverKey(cluster, "old")}))

			restarted := runFence(t, own, nil)
			if err := restarted.CheckDeleted(ctx, h.Token); (err != nil) != c.closed {
				t.Errorf("%s: expected that its shards stay closed: %v, found %v", name, c.closed, err)
			}
			if twoLooks(); running.Closes() != c.closed || restarted.Closes() != c.closed {
				t.Errorf("%s: expected refusals: %v, found %v and %v", name, c.closed, running.Refusal(), restarted.Refusal())
			}

			must(t, WriteHandover(ctx, own, cluster, "old", h.Next(Cancelled, "b")))
			if twoLooks(); running.Closes() || restarted.Closes() {
				t.Errorf("%s: after a cancellation, found the refusals %v and %v", name, running.Refusal(), restarted.Refusal())
			}
		})
	}
}
