package storecopy

import (
	"errors"
	"slices"
	"testing"
	"time"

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

// The command and each broker write the final handover. With a later time, no closed snapshot would count any more.
func TestARequestToCloseBesideTheSpareKeepsTheTimeOfTheToken(t *testing.T) {
	for _, late := range []bool{false, true} {
		now := time.Now()
		ctx, own := t.Context(), memory.New(memory.Options{Now: func() time.Time { return now }})

		earlier := (*Handover)(nil).Next(Closing, "b")
		request := earlier.Next(Cancelled, "b").Next(Closing, "b")
		must(t, request.WriteOver(ctx, own, cluster, "old"))
		requested := now.UnixMilli()

		now = now.Add(time.Minute)
		final := request.Next(Replaced, "b")
		must(t, final.WriteOver(ctx, own, cluster, "old"))

		// The request is still there, as between the two PUTs, or an earlier one has arrived late.
		if late {
			request = earlier
		}
		must(t, WriteHandover(ctx, own, cluster, "old", request))

		for _, step := range []string{"before another writer", "after it"} {
			h, err := ReadHandover(ctx, own, cluster, "old")
			must(t, err)
			if since, err := h.HeldSince(ctx, own, cluster, "old"); since != requested {
				t.Errorf("%s, late: %v: expected the time %d, found %d and %v", step, late, requested, since, err)
			}
			must(t, final.WriteOver(ctx, own, cluster, "old"))
		}
	}
}

// A skip must go beyond the offsets that it tells of.
func TestAnOwnerWithOnlyASpareCountsAsTold(t *testing.T) {
	ctx, own := t.Context(), memory.New(memory.Options{})
	for _, owner := range []string{"old", "older"} {
		must(t, WriteHandover(ctx, own, cluster, owner, (*Handover)(nil).Next(Replaced, "b")))
	}
	must(t, remove(ctx, own, []string{HandoverKey(cluster, "older")}))

	if owners, err := ToldOwners(ctx, own, cluster); !slices.Equal(owners, []string{"old", "older"}) {
		t.Errorf("expected each owner once, found %v and %v", owners, err)
	}
}
