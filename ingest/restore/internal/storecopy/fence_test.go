package storecopy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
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

// bothKeys are those of a final handover and its spare.
var bothKeys = []string{HandoverKey(cluster, "old"), finalKey(cluster, "old")}

func twoLooks() {
	<-time.After(2 * FenceEvery)
	synctest.Wait()
}

func TestAllBrokersLearnWhatOneFindsInTheCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own, copied := memory.New(memory.Options{}), memory.New(memory.Options{})
		must(t, WriteJSON(t.Context(), own, format.MarkerKey, "a marker"))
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
		must(t, WriteJSON(t.Context(), own, format.MarkerKey, "a marker"))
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

		must(t, remove(ctx, own, bothKeys))
		if twoLooks(); f.Refusal() == nil {
			t.Error("a store without a marker has opened the site again")
		}
		if _, err := runFence(t, own, nil).Read(ctx); !errors.Is(err, object.ErrUnavailable) {
			t.Errorf("after a restart: expected an outage, found %v", err)
		}

		_, err := archive.WriteCut(ctx, own, &format.Cut{Cluster: cluster, Number: 1, Owner: "old"})
		must(t, err)
		must(t, WriteJSON(ctx, own, format.MarkerKey, "a marker"))
		if twoLooks(); f.Refusal() != nil {
			t.Errorf("the operator has deleted the handover: expected no refusal, found %v", f.Refusal())
		}
	})
}

// unreadable are handovers that cannot be read, with what is said of them.
var unreadable = map[string]struct {
	body, says string
	kind       error
}{
	"empty":         {"", "found an empty object", format.ErrCorrupt},
	"no JSON":       {`X"v":1,"stage":"replaced","token":5}`, "is damaged", format.ErrCorrupt},
	"no stage":      {`{"v":1,"stagX":"replaced","token":5}`, "is damaged", format.ErrCorrupt},
	"huge offset":   {`{"v":1,"stage":"replaced","token":5,"beyond":9223372036854775807}`, "is damaged", format.ErrCorrupt},
	"later version": {`{"v":2,"stage":"cancelled","token":"a1"}`, "expected version 1, found 2", format.ErrVersion},
	"unknown stage": {`{"v":1,"stage":"rehearsal","token":5}`, `found "rehearsal"`, format.ErrVersion},
}

func putHandover(t *testing.T, store object.Store, body string) {
	must(t, store.Put(t.Context(), HandoverKey(cluster, "old"), strings.NewReader(body), object.PutOptions{CRC32C: object.CRC32C([]byte(body))}))
}

func TestAHandoverThatCannotBeReadClosesTheSite(t *testing.T) {
	segment := format.ObjectKey(cluster, format.Name{Kind: format.KindSegment, Shard: 1, Term: 2, Number: 5, Random: 1}.Key())

	for name, c := range unreadable {
		for _, place := range []string{"the cluster's store", "the copy"} {
			synctest.Test(t, func(t *testing.T) {
				ctx, own, copied := t.Context(), faulty.New(memory.New(memory.Options{}), 1), faulty.New(memory.New(memory.Options{}), 1)
				store := own
				if place == "the copy" {
					store = copied
				}

				putHandover(t, store, c.body)
				f := runFence(t, own, copied)
				if why := f.Refusal(); why == nil || !strings.Contains(why.Error(), c.says) || !strings.Contains(why.Error(), "in "+place) {
					t.Fatalf("%s in %s: expected a refusal that says %q, found %v", name, place, c.says, why)
				}
				if _, err := f.Guard(own).Delete(ctx, []string{segment}); err == nil {
					t.Errorf("%s in %s: records are deleted", name, place)
				}
				if err := f.Guard(own).Put(ctx, segment, bytes.NewReader(nil), object.PutOptions{}); (err != nil) != (store == own) {
					t.Errorf("%s in %s: an upload: found %v", name, place, err)
				}

				store.SetHook(func(faulty.Op) error { return object.ErrUnavailable })
				if twoLooks(); f.Refusal() == nil {
					t.Errorf("%s in %s: an outage has opened the site", name, place)
				}

				store.SetHook(nil)
				must(t, remove(ctx, store, []string{HandoverKey(cluster, "old")}))
				if twoLooks(); f.Refusal() == nil {
					t.Errorf("%s in %s: a store without a marker has opened the site", name, place)
				}

				must(t, WriteJSON(ctx, store, format.MarkerKey, "a marker"))
				if twoLooks(); f.Refusal() != nil {
					t.Errorf("%s in %s: it was deleted: expected no refusal, found %v", name, place, f.Refusal())
				}
			})
		}
	}
}

func TestOnlyAFinalHandoverReplacesADamagedOne(t *testing.T) {
	for name, c := range unreadable {
		for _, stage := range []Stage{Closing, Cancelled, Replaced} {
			synctest.Test(t, func(t *testing.T) {
				ctx, h := t.Context(), (*Handover)(nil).Next(stage, "b")
				expected := c.kind
				if stage == Replaced && errors.Is(c.kind, format.ErrCorrupt) {
					expected = nil
				}

				own, copied := memory.New(memory.Options{}), memory.New(memory.Options{})
				putHandover(t, own, c.body)
				if err := h.WriteOver(ctx, own, cluster, "old"); !errors.Is(err, expected) {
					t.Errorf("%s, a command writes %s: expected %v, found %v", name, stage, expected, err)
				}

				putHandover(t, own, c.body)
				must(t, WriteHandover(ctx, copied, cluster, "old", h))
				f := runFence(t, own, copied)
				twoLooks()
				if _, err := f.Read(ctx); !errors.Is(err, expected) || f.Refusal() == nil {
					t.Errorf("%s, a broker passes %s on: expected %v and a refusal, found %v and %v", name, stage, expected, err, f.Refusal())
				}
			})
		}
	}
}

// Its content would become the stage of the handover.
func TestADamagedDecisionIsRefused(t *testing.T) {
	ctx, store, h := t.Context(), memory.New(memory.Options{}), (*Handover)(nil).Next(Replaced, "b")
	key := fmt.Sprintf("%s.%d", HandoverKey(cluster, "old"), h.Token)

	for _, body := range []string{"", "Xeplaced"} {
		must(t, store.Put(ctx, key, strings.NewReader(body), object.PutOptions{CRC32C: object.CRC32C([]byte(body))}))
		if won, err := h.Decide(ctx, store, cluster, "old"); !errors.Is(err, format.ErrCorrupt) {
			t.Errorf("%q: expected a refusal, found %q, %v", body, won, err)
		}
	}
}

// onePage responds to all reads as a proxy does whose store is down.
type onePage struct{ object.Store }

func (onePage) GetRange(_ context.Context, _ string, _ int64, p []byte) (int, error) {
	return copy(p, "<html>Back soon</html>"), nil
}

func TestAProxysPageIsNoDamagedHandover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		proxy := onePage{memory.New(memory.Options{})}
		if why := runFence(t, proxy, proxy).Refusal(); why != nil {
			t.Errorf("expected an outage to leave the site open, found %v", why)
		}
	})
}

func TestAwaitEndsOnlyOnceBothStoresWereAsked(t *testing.T) {
	for _, late := range []string{"own", "copy"} {
		synctest.Test(t, func(t *testing.T) {
			own, copied := faulty.New(memory.New(memory.Options{}), 1), faulty.New(memory.New(memory.Options{}), 1)
			must(t, WriteJSON(t.Context(), own, format.MarkerKey, "a marker"))
			told := map[string]*faulty.Store{"own": own, "copy": copied}[late]
			must(t, WriteHandover(t.Context(), told, cluster, "old", (*Handover)(nil).Next(Replaced, "b")))

			// The own store fails at first, and the copy is slow.
			up := time.Now().Add(fenceWithin / 2)
			told.SetHook(func(faulty.Op) error {
				if late == "own" && time.Now().Before(up) {
					return object.ErrUnavailable
				}
				<-time.After(time.Until(up))
				return nil
			})

			f := NewFence(FenceOptions{
				Cluster: cluster, Owner: "old", Store: own, Logger: slog.New(slog.DiscardHandler),
				OpenCopy: func(context.Context) (object.Store, error) { return struct{ object.Store }{copied}, nil },
			})
			go f.Run(t.Context())

			if !f.Await(t.Context()) || !f.Closes() {
				t.Errorf("the %s store is late: the wait has ended before its handover was known", late)
			}
		})
	}
}

func TestACopyThatIsAwayHoldsNobodyUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own, copied := memory.New(memory.Options{}), faulty.New(memory.New(memory.Options{}), 1)
		must(t, WriteJSON(t.Context(), own, format.MarkerKey, "a marker"))
		copied.SetHook(func(faulty.Op) error { return object.ErrUnavailable })

		ctx, cancel := context.WithTimeout(t.Context(), fenceWithin)
		defer cancel()
		if !runFence(t, own, copied).Await(ctx) {
			t.Error("expected the wait to end")
		}
	})
}

func TestAFlippedBitInAHandoverIsDamage(t *testing.T) {
	store, key := memory.New(memory.Options{}), HandoverKey(cluster, "old")
	must(t, WriteHandover(t.Context(), store, cluster, "old", &Handover{V: handoverVersion, Stage: Replaced, Token: 1234, Beyond: 3_000_000_000}))

	for at := int64(0); store.Corrupt(key, at); at++ {
		h, err := ReadHandover(t.Context(), store, cluster, "old")
		if unreadable := (*UnreadableError)(nil); !errors.As(err, &unreadable) || !errors.Is(err, format.ErrCorrupt) {
			t.Errorf("byte %d: expected damage, found %+v and %v", at, h, err)
		}
		store.Corrupt(key, at)
	}
}

// Brokers that were stopped have never seen the final handover.
func TestALatePutUndoesNoPromotion(t *testing.T) {
	for _, stage := range []Stage{Closing, Cancelled} {
		synctest.Test(t, func(t *testing.T) {
			ctx, own := t.Context(), memory.New(memory.Options{})
			must(t, WriteJSON(ctx, own, format.MarkerKey, "a marker"))

			late := (*Handover)(nil).Next(stage, "b")
			final := late.Next(Cancelled, "b").Next(Replaced, "b")
			must(t, final.WriteOver(ctx, own, cluster, "old"))
			must(t, WriteHandover(ctx, own, cluster, "old", late))

			if f := runFence(t, own, nil); !f.MayBeReplaced() || f.Stored().ClosesFor() != final.Token {
				t.Errorf("%s: expected the final handover, found %+v", stage, f.Stored())
			}

			// Brokers of 0.3.0 read only this key.
			must(t, final.WriteOver(ctx, own, cluster, "old"))
			if h, err := readHandoverAt(ctx, own, HandoverKey(cluster, "old")); !h.Final() {
				t.Errorf("%s: expected a second run to write it again, found %+v and %v", stage, h, err)
			}
		})
	}
}

// Otherwise an undo that has left it would hold only until the next cancellation.
func TestASpareKeepsASiteClosedUntilItIsDeletedToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, own := t.Context(), memory.New(memory.Options{})
		must(t, marker.Write(ctx, own, format.Marker{Cluster: cluster, ID: "s"}))
		_, err := archive.WriteCut(ctx, own, &format.Cut{Cluster: cluster, Number: 1, Owner: "old"})
		must(t, err)

		final := (*Handover)(nil).Next(Replaced, "b")
		must(t, final.WriteOver(ctx, own, cluster, "old"))
		running := runFence(t, own, nil)

		must(t, WriteHandover(ctx, own, cluster, "old", final.Next(Cancelled, "c")))
		if twoLooks(); !running.MayBeReplaced() {
			t.Errorf("expected a cancellation of a later time to count for nothing, found %+v", running.Stored())
		}

		must(t, remove(ctx, own, []string{HandoverKey(cluster, "old")}))
		twoLooks()
		for _, f := range []*Fence{running, runFence(t, own, nil)} {
			if why := f.Refusal(); why == nil || !strings.Contains(why.Error(), finalKey(cluster, "old")) {
				t.Errorf("expected a refusal that names the spare, found %v", why)
			}
		}

		// No snapshot from before proves that the shards have stayed closed.
		if since, err := running.Stored().HeldSince(ctx, own, cluster, "old"); since < time.Now().UnixMilli() {
			t.Errorf("expected no earlier time, found %d and %v", since, err)
		}

		must(t, remove(ctx, own, []string{finalKey(cluster, "old")}))
		if twoLooks(); running.Closes() {
			t.Errorf("expected the site to open, found %v", running.Refusal())
		}
	})
}
