package storecopy

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/archive"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

func TestAMarkerThatIsWrittenIntoAnEmptiedStoreOpensNoSite(t *testing.T) {
	for name, c := range map[string]struct {
		// owner is that of the store's checkpoint. Without one it has none.
		owner string
		// copied is the owner whose checkpoints a copier has written there, if any.
		copied                      string
		remade, cancelled, isClosed bool
	}{
		"by store mark":                   {owner: "old", remade: true, isClosed: true},
		"by hand":                         {isClosed: true},
		"with an earlier cancellation":    {remade: true, cancelled: true, isClosed: true},
		"a late cancellation alone":       {owner: "old", cancelled: true, isClosed: true},
		"by the copier of a backup":       {owner: "old", copied: "old", isClosed: true},
		"by the promoted site's copier":   {owner: "new", copied: "new", isClosed: true},
		"by going back":                   {owner: "newer", copied: "new", isClosed: true},
		"on another disk":                 {owner: "old"},
		"on another disk, after a return": {owner: "old", copied: "older"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, own := t.Context(), memory.New(memory.Options{})
			earlier := (*Handover)(nil).Next(Cancelled, "c")
			h := earlier.Next(Replaced, "b")
			must(t, WriteHandover(ctx, own, cluster, "old", h))
			running := runFence(t, own, nil)
			twoLooks()

			if c.copied != "" {
				must(t, writeState(ctx, own, cluster, &State{Points: []Point{{Checkpoint: 1, Owner: c.copied, Shards: map[uint32]Reach{}}}}))
			}
			if c.owner != "" {
				_, err := archive.WriteCut(ctx, own, &format.Cut{Cluster: cluster, Number: 1, Owner: c.owner})
				must(t, err)
			}
			must(t, marker.Write(ctx, own, format.Marker{Cluster: cluster, ID: "s", Remade: c.remade}))
			must(t, remove(ctx, own, bothKeys))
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

// The site's brokers go on writing checkpoints while it is closed, also between two polls of the fence.
func TestAClosedSiteDoesNotOpenItselfWithACheckpoint(t *testing.T) {
	for name, c := range map[string]struct {
		// behind is how far the store's clock is behind that of the promotion.
		behind time.Duration
		polled bool
	}{
		"at once":               {},
		"after a poll":          {polled: true},
		"with a clock far back": {polled: true, behind: time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, own := t.Context(), memory.New(memory.Options{})
			h := (*Handover)(nil).Next(Replaced, "b")
			h.Token += uint64(c.behind.Milliseconds())
			must(t, WriteHandover(ctx, own, cluster, "old", h))
			f := runFence(t, own, nil)
			twoLooks()

			must(t, remove(ctx, own, own.Keys()))
			must(t, marker.Write(ctx, own, format.Marker{Cluster: cluster, ID: "s"}))
			if c.polled {
				twoLooks()
			}

			if _, err := archive.WriteCut(ctx, f.Guard(own), &format.Cut{Cluster: cluster, Number: 9, Owner: "old"}); err == nil {
				t.Errorf("%s: expected the checkpoint to be refused", name)
			}
			if err := WriteJSON(ctx, f.Guard(own), cluster+"/progress/1", "an object"); err == nil {
				t.Errorf("%s: expected other objects to be refused too", name)
			}
			if twoLooks(); !f.Closes() {
				t.Errorf("%s: expected the site to stay closed", name)
			}
		})
	}
}

func TestAStoreThatIsPutBackFromASnapshotOpensNoSite(t *testing.T) {
	for name, c := range map[string]struct {
		// The store has checkpoint 2, and a damaged checkpoint 3.
		written  uint64
		isClosed bool
	}{
		"put back":                      {written: 4, isClosed: true},
		"undone":                        {written: 2},
		"undone, with a damaged newest": {written: 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, own := t.Context(), memory.New(memory.Options{})
			must(t, marker.Write(ctx, own, format.Marker{Cluster: cluster, ID: "s"}))
			_, err := archive.WriteCut(ctx, own, &format.Cut{Cluster: cluster, Number: 2, Owner: "old"})
			must(t, err)
			must(t, WriteJSON(ctx, own, format.CutKey(cluster, 3), "damage"))

			f := NewFence(FenceOptions{Cluster: cluster, Owner: "old", Store: own, Checkpoint: func() uint64 { return c.written }, Logger: slog.New(slog.DiscardHandler)})
			f.WatchShards(func() uint64 { return 7 })

			if why := f.RefusalNow(ctx); (why != nil) != c.isClosed {
				t.Errorf("%s: expected a refusal: %v, found %v", name, c.isClosed, why)
			}
		})
	}
}

// A broker that has missed an undo would take it for a late PUT, and stay closed.
func TestAnOpenSitePassesNoCancellationOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own, copied := memory.New(memory.Options{}), memory.New(memory.Options{})
		must(t, WriteJSON(t.Context(), own, format.MarkerKey, "a marker"))
		must(t, WriteHandover(t.Context(), copied, cluster, "old", (*Handover)(nil).Next(Cancelled, "c")))

		f := runFence(t, own, copied)
		if twoLooks(); f.Stored() != nil {
			t.Errorf("expected no handover in the site's store, found %+v", f.Stored())
		}
	})
}

// restartedFence is that of a broker whose shards have closed for a token, and whose cluster has written so many checkpoints.
func restartedFence(own object.Store, token, written uint64) *Fence {
	f := NewFence(FenceOptions{Cluster: cluster, Owner: "old", Store: own, Checkpoint: func() uint64 { return written }})
	f.WatchShards(func() uint64 { return token })
	return f
}

// storeWithCheckpoint has a marker, the site's first checkpoint, and no handover.
func storeWithCheckpoint(t *testing.T, remade bool) object.Store {
	own := memory.New(memory.Options{})
	must(t, marker.Write(t.Context(), own, format.Marker{Cluster: cluster, ID: "s", Remade: remade}))

	_, err := archive.WriteCut(t.Context(), own, &format.Cut{Cluster: cluster, Number: 1, Owner: "old"})
	must(t, err)
	return own
}

func TestNoFailedRequestOpensASiteWhoseStoreWasReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		written  uint64
		isBackup bool
	}{
		"by a snapshot": {written: 2},
		"by a backup":   {written: 1, isBackup: true},
	} {
		ctx, own := t.Context(), storeWithCheckpoint(t, false)
		if c.isBackup {
			must(t, writeState(ctx, own, cluster, &State{Points: []Point{{Checkpoint: 1, Owner: "old", Shards: map[uint32]Reach{}}}}))
		}

		for failing, reached := int64(1), true; reached; failing++ {
			reached = false

			link := faulty.New(own, 1)
			link.SetHook(func(op faulty.Op) error {
				if op.N != failing {
					return nil
				}
				reached = true
				return object.ErrUnavailable
			})

			if _, err := restartedFence(link, 7, c.written).Read(ctx); err == nil {
				t.Errorf("%s: request %d has failed: expected the site to stay closed", name, failing)
			}
		}
	}
}

// The store may have been emptied, and the checkpoint would pass for proof that it was not.
func TestAClosedSiteWritesNoCheckpointWhileItsHandoverCannotBeRead(t *testing.T) {
	own := faulty.New(memory.New(memory.Options{}), 1)
	own.SetHook(func(op faulty.Op) error {
		if op.Key == HandoverKey(cluster, "old") {
			return object.ErrUnavailable
		}
		return nil
	})

	guarded := restartedFence(own, 7, 1).Guard(own)
	if _, err := archive.WriteCut(t.Context(), guarded, &format.Cut{Cluster: cluster, Number: 2, Owner: "old"}); !errors.Is(err, object.ErrUnavailable) {
		t.Errorf("expected an outage, found %v", err)
	}
}

func TestAMarkerThatWasRemadeBeforeAPromotionDoesNotHinderItsUndoing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own := storeWithCheckpoint(t, true)

		<-time.After(time.Hour)
		h := (*Handover)(nil).Next(Replaced, "b")

		if why := restartedFence(own, h.Token, 1).RefusalNow(t.Context()); why != nil {
			t.Errorf("the operator has deleted the handover: expected no refusal, found %v", why)
		}
	})
}
