package storecopy

import (
	"errors"
	"testing"

	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

func TestALateCancellationDoesNotCountWhileTheSpareCannotBeRead(t *testing.T) {
	ctx, own := t.Context(), faulty.New(memory.New(memory.Options{}), 1)

	late := (*Handover)(nil).Next(Cancelled, "b")
	must(t, late.Next(Replaced, "b").WriteOver(ctx, own, cluster, "old"))
	must(t, WriteHandover(ctx, own, cluster, "old", late))

	own.SetHook(func(op faulty.Op) error {
		if op.Key == finalKey(cluster, "old") {
			return object.ErrUnavailable
		}
		return nil
	})

	if h, err := ReadHandover(ctx, own, cluster, "old"); !errors.Is(err, object.ErrUnavailable) {
		t.Errorf("expected an outage, found %+v and %v", h, err)
	}
}

// A site that is only replaced goes on uploading, and would do that into the promoted site's copy.
func TestALatePutLeavesAStoreDiscarded(t *testing.T) {
	ctx, own := t.Context(), memory.New(memory.Options{})

	late := (*Handover)(nil).Next(Closing, "b")
	replaced := late.Next(Replaced, "b")
	must(t, replaced.WriteOver(ctx, own, cluster, "old"))
	must(t, replaced.Next(Discarded, "b").WriteOver(ctx, own, cluster, "old"))
	must(t, WriteHandover(ctx, own, cluster, "old", late))

	if h, err := ReadHandover(ctx, own, cluster, "old"); h == nil || h.Stage != Discarded {
		t.Errorf("expected the stage %s, found %+v and %v", Discarded, h, err)
	}
}
