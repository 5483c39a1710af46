package storecopy

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// runFence runs the fence of a broker whose life has the owner "old". copied may be nil.
func runFence(t *testing.T, own, copied object.Store) *Fence {
	o := FenceOptions{Cluster: cluster, Owner: "old", Store: own, Logger: slog.New(slog.DiscardHandler)}
	if copied != nil {
		o.OpenCopy = func(context.Context) (object.Store, error) { return struct{ object.Store }{copied}, nil }
	}

	f := NewFence(o)
	go f.Run(t.Context())
	f.Looked()
	return f
}

func twoLooks() {
	<-time.After(2 * FenceEvery)
	synctest.Wait()
}

func TestAllBrokersLearnWhatOneFindsInTheCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own, copied := memory.New(memory.Options{}), memory.New(memory.Options{})
		withCopy, without := runFence(t, own, copied), runFence(t, own, nil)

		var h *Handover
		must(t, WriteHandover(t.Context(), copied, cluster, "another life", h.Next(Replaced, "b")))
		if twoLooks(); withCopy.Refusal() != nil {
			t.Fatalf("the handover of another life counts: %v", withCopy.Refusal())
		}

		tokens := map[uint64]bool{}
		for _, stage := range []Stage{Closing, Cancelled, Closing, Replaced} {
			h = h.Next(stage, "b")
			must(t, WriteHandover(t.Context(), copied, cluster, "old", h))
			twoLooks()

			tokens[without.Stored().ClosesFor()] = true
			for _, f := range []*Fence{withCopy, without} {
				if closed := f.Refusal() != nil; closed != (stage != Cancelled) {
					t.Errorf("%s: found the refusal %v", stage, f.Refusal())
				}
			}
		}
		if len(tokens) != 3 {
			t.Errorf("expected none and one token for each request, found %v", tokens)
		}
	})
}

func TestAFenceOutlastsStoresThatFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own, copied := faulty.New(memory.New(memory.Options{}), 1), faulty.New(memory.New(memory.Options{}), 1)
		must(t, WriteHandover(t.Context(), copied, cluster, "old", (*Handover)(nil).Next(Replaced, "b")))
		away := func(faulty.Op) error { return object.ErrUnavailable }

		own.SetHook(away)
		f := runFence(t, own, copied)
		if f.Refusal() == nil {
			t.Error("a broker whose own store is away takes writes")
		}

		own.SetHook(nil)
		twoLooks()
		copied.SetHook(away)
		if runFence(t, own, copied).Refusal() == nil {
			t.Error("a broker that starts while the copy is away takes writes")
		}
	})
}

func TestAReplacedSiteCannotHarmItsStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, own := t.Context(), memory.New(memory.Options{})
		segment := format.ObjectKey(cluster, format.Name{Kind: format.KindSegment, Shard: 1, Term: 2, Number: 5, Random: 1}.Key())

		h := (*Handover)(nil).Next(Replaced, "b")
		must(t, WriteHandover(ctx, own, cluster, "old", h))

		// It has not looked yet.
		f := NewFence(FenceOptions{Cluster: cluster, Owner: "old", Store: own})
		store := f.Guard(own)
		if _, err := store.Delete(ctx, []string{segment}); !errors.Is(err, object.ErrUnavailable) {
			t.Errorf("deleting a segment: found %v", err)
		}
		must(t, store.Put(ctx, segment, bytes.NewReader(nil), object.PutOptions{}))

		must(t, WriteHandover(ctx, own, cluster, "old", h.Next(Discarded, "b")))
		_, err := f.Read(ctx)
		must(t, err)
		if err := store.Put(ctx, format.CutKey(cluster, 9), bytes.NewReader(nil), object.PutOptions{}); !errors.Is(err, object.ErrUnavailable) {
			t.Errorf("writing into a store that has become a copy: found %v", err)
		}
	})
}

// The bucket looks empty while its disk is not mounted, or something else responds in its place.
func TestAnEmptyStoreUndoesNoPromotion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, own := t.Context(), memory.New(memory.Options{})
		must(t, WriteHandover(ctx, own, cluster, "old", (*Handover)(nil).Next(Replaced, "b")))
		f := runFence(t, own, nil)

		must(t, remove(ctx, own, []string{HandoverKey(cluster, "old")}))
		if twoLooks(); f.Refusal() == nil {
			t.Error("a store without a marker has opened the site again")
		}

		must(t, WriteJSON(ctx, own, format.MarkerKey, "a marker"))
		if twoLooks(); f.Refusal() != nil {
			t.Errorf("the operator has deleted the handover: expected no refusal, found %v", f.Refusal())
		}
	})
}
