package storecopy

import (
	"testing"
	"testing/synctest"

	"thermocline/tiering/format"
	"thermocline/tiering/object/memory"
)

func TestAMarkerThatIsWrittenIntoAnEmptiedStoreOpensNoSite(t *testing.T) {
	for _, emptied := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			ctx, own := t.Context(), memory.New(memory.Options{})
			must(t, WriteJSON(ctx, own, format.MarkerKey, "a marker"))

			h := (*Handover)(nil).Next(Replaced, "b")
			must(t, WriteHandover(ctx, own, cluster, "old", h))
			f := runFence(t, own, nil)
			twoLooks()

			must(t, remove(ctx, own, []string{HandoverKey(cluster, "old")}))
			if emptied {
				must(t, WriteJSON(ctx, own, format.MarkerKey, "a marker"))
			}

			if twoLooks(); f.Closes() != emptied {
				t.Errorf("with a new marker: %v: found the refusal %v", emptied, f.Refusal())
			}
			if err := runFence(t, own, nil).CheckDeleted(ctx, h.Token); (err != nil) != emptied {
				t.Errorf("with a new marker: %v: after a restart, found %v", emptied, err)
			}
		})
	}
}
