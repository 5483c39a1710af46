package lives

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/schemalog"
)

// This file has sites that have moved, or were replaced in turn, before an older one returns.

// changesOfStore take a promoted site to another store, and return that.
var changesOfStore = map[string]func(scene, *bucket) *bucket{
	"stayed":   func(_ scene, b *bucket) *bucket { return b },
	"moved":    scene.moved,
	"replaced": scene.successor,
	"replaced and moved": func(s scene, b *bucket) *bucket {
		return s.moved(s.successor(b))
	},
}

func (s scene) moved(b *bucket) *bucket {
	next := s.duplicate(b)
	for _, key := range b.Keys() {
		if format.LayoutOf(key).Handling == format.Local {
			next.take(key)
		}
	}
	return next
}

func (s scene) successor(b *bucket) *bucket {
	next := &bucket{Store: memory.New(memory.Options{}), life: s.life}
	s.must(s.round(restore.CopyOptions{From: b.Store, To: next.Store}))
	s.promote(next)
	return next
}

// fences runs `promote --old-store`. What that says must be what the old site's brokers find.
func (s scene) fences(stays, old *bucket) bool {
	newest := s.plan(old.Store).Cut
	p := s.open(stays.Store, old.Store)
	s.must(p.Fence(s.ctx))

	if refusal := s.refusal(newest, old.Store, nil); p.OldFenced != (refusal != nil) {
		s.failf("the command says fenced=%v, and the old site %v", p.OldFenced, refusal)
	}
	s.must(s.refusal(s.plan(stays.Store).Cut, stays.Store, old.Store))
	return p.OldFenced
}

func TestTheFirstSiteIsFencedAndComparedFromAnyLaterOne(t *testing.T) {
	for name, change := range changesOfStore {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				s.must(s.round(restore.CopyOptions{}))
				p := s.history.partitions()[0]
				copied := p.end

				ahead := s.duplicate(s.to)
				s.write(p, nil)
				s.writable(p.key()).upload()
				s.must(s.round(restore.CopyOptions{To: ahead.Store}))
				s.stop()

				s.promote(s.to)
				latest := change(s, s.to)
				if !s.fences(latest, s.bucket) {
					s.failf("expected the first site to be fenced")
				}

				told := s.open(latest.Store, s.bucket.Store)
				s.must(told.Fence(s.ctx))
				if want := strings.HasPrefix(name, "replaced"); told.OldIsEarlier != want {
					s.failf("expected %v for whether a site lies between the two, found %v", want, told.OldIsEarlier)
				}

				ends, err := restore.ReadEnds(s.ctx, latest.Store, s.bucket.Store)
				s.must(err)
				left, _, err := ends.LeftBehind(s.ctx, s.bucket.Store)
				if s.must(err); len(left) != 1 || left[0].From != copied || left[0].To != p.end {
					s.failf("expected the offsets from %d below %d, found %+v", copied, p.end, left)
				}

				s.expect(s.round(restore.CopyOptions{From: latest.Store, To: ahead.Store}), restore.ErrCopyRefused, "histories differ")
			})
		})
	}
}

func TestPromotedCopiesFenceEachOtherWhereverTheyAre(t *testing.T) {
	for first, changeFirst := range changesOfStore {
		for second, changeSecond := range changesOfStore {
			t.Run(first+"/"+second, func(t *testing.T) {
				inScene(t, func(s scene) {
					s.stop()
					s.must(s.round(restore.CopyOptions{}))
					other := s.duplicate(s.to)
					s.promote(other)
					s.promote(s.to)

					stays, loses := changeFirst(s, s.to), changeSecond(s, other)
					if !s.fences(stays, loses) {
						s.failf("expected the other site to be fenced")
					}

					_, err := restore.ReadEnds(s.ctx, stays.Store, loses.Store)
					s.must(err)
				})
			})
		}
	}
}

func TestASiteFencesNeitherItsSuccessorsNorAChosenRestore(t *testing.T) {
	inScene(t, func(s scene) {
		s.promoteUnheard()
		s.restoreIn(s.bucket.Store, restore.Options{IgnorePromotion: true})

		if s.fences(s.to, s.successor(s.successor(s.to))) || s.fences(s.to, s.bucket) {
			s.failf("expected no fence")
		}
	})
}

func TestACancellationThatMissesTheOldStoreFails(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		old := faulty.New(s.bucket.Store, 1)

		old.SetAway(true)
		if err := s.open(s.to.Store, old).Cancel(s.ctx); !errors.Is(err, faulty.ErrAway) {
			s.failf("expected the outage, found %v", err)
		}

		old.SetAway(false)
		s.must(s.open(s.to.Store, old).Cancel(s.ctx))
	})
}

func TestACancellationFailsIfAnotherCopyWasPromoted(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		second := s.duplicate(s.to)

		_, _, _, err := s.open(s.to.Store, s.bucket.Store).AfterLoss(s.ctx)
		s.must(err)

		s.sleep(time.Second)
		s.expect(s.open(second.Store, s.bucket.Store).Cancel(s.ctx), restore.ErrReplaced, "takes no writes")
	})
}

// A site that has closed for the other copy would take a new cancellation for the end of that promotion.
func TestACopyWithoutAPromotionWritesNoCancellation(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))

		p := s.open(s.to.Store, s.bucket.Store)
		s.must(p.Cancel(s.ctx))

		if written := append(keysIn(s.bucket, "handovers/"), keysIn(s.to, "handovers/")...); len(written) > 0 || !p.NoneBegun {
			s.failf("expected nothing to be cancelled, found %v", written)
		}
	})
}

// A disk that is not mounted shows no request to close, whatever it has.
func TestAnEmptyOldStoreDoesNotShowThatNoPromotionHasBegun(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))

		p := s.open(s.to.Store, s.emptyBucket().Store)
		if err := p.Cancel(s.ctx); err == nil || p.NoneBegun {
			s.failf("expected a failure to tell the old site, found %v, and that none has begun: %v", err, p.NoneBegun)
		}
	})
}

func denyingPuts(store object.Store) object.Store {
	readOnly := faulty.New(store, 1)
	readOnly.SetHook(func(op faulty.Op) error {
		if op.Kind == object.OpPut {
			return object.NewError("put", op.Key, object.ErrDenied, nil)
		}
		return nil
	})
	return readOnly
}

// The old brokers pass the handover on, so the second site needs no keys that may write there.
func TestKeysThatMayOnlyReadSeeThatTheOldSiteIsFenced(t *testing.T) {
	inScene(t, func(s scene) {
		s.promoteUnheard()

		isFenced := func() bool {
			p := s.open(s.to.Store, denyingPuts(s.bucket.Store))
			s.must(p.Fence(s.ctx))
			return p.OldFenced
		}
		if isFenced() {
			s.failf("expected a store without the handover not to count as fenced")
		}

		s.must(s.open(s.to.Store, s.bucket.Store).Fence(s.ctx))
		skipping := restore.Options{Store: s.to.Store}
		plan := s.plan(s.to.Store)
		_, err := plan.SkipOffsets(s.ctx, skipping, largeSkip)
		s.must(err)
		s.must(plan.Carry(s.ctx, skipping, 0))

		if !isFenced() {
			s.failf("expected the fence to count although the promoted site's offsets have gone further")
		}
	})
}

func TestKeysThatMayOnlyReadDoNotTakeAnotherCopysFenceForTheirOwn(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))

		other := s.duplicate(s.to)
		s.promote(other)
		s.must(s.open(other.Store, s.bucket.Store).Fence(s.ctx))

		s.sleep(time.Second)
		s.promote(s.to)

		p := s.open(s.to.Store, denyingPuts(s.bucket.Store))
		if s.must(p.Fence(s.ctx)); p.OldFenced {
			s.failf("expected the old site not to count as told of this promotion")
		}
	})
}

func TestAPromotionAllowsForOneThatTheOldStoreTellsOf(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		second := s.duplicate(s.to)

		// A promotion that was cut off is not another one.
		s.must(s.open(s.to.Store, s.bucket.Store).Fence(s.ctx))
		first := s.open(s.to.Store, s.bucket.Store)
		s.must(first.CheckNoOtherSite(s.ctx))
		_, _, firstSkip, err := first.AfterLoss(s.ctx)
		s.must(err)

		s.sleep(time.Second)
		later := s.open(second.Store, s.bucket.Store)
		s.expect(later.CheckNoOtherSite(s.ctx), restore.ErrReplaced, "")

		_, _, laterSkip, err := later.AfterLoss(s.ctx)
		s.must(err)
		if room := restore.OffsetsToSkip(time.Now()); laterSkip < firstSkip+room {
			s.failf("expected a skip of at least %d more than %d, found %d", room, firstSkip, laterSkip)
		}
	})
}

func TestAPromotionWarnsOfAHandoverThatItCannotRead(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		s.bucket.write(clusterID+"/handovers/first", []byte("{"))

		said, promotion := &output{}, s.open(s.to.Store, s.bucket.Store)
		promotion.Say = said.say
		s.must(promotion.CheckNoOtherSite(s.ctx))
		if !said.has("does not tell whether another copy was promoted") {
			s.failf("expected a warning, found %q", said.lines)
		}

		promotion.Options(s.ctx)
		if len(said.lines) != 1 {
			s.failf("expected it once, found %q", said.lines)
		}
	})
}

func TestABackupDoesNotFollowASiteFromAnotherCopy(t *testing.T) {
	for name, change := range changesOfStore {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				s.must(s.round(restore.CopyOptions{}))
				stale, backup := s.duplicate(s.to), s.duplicate(s.to)
				s.promote(stale)
				s.must(s.round(restore.CopyOptions{From: stale.Store, To: backup.Store}))

				for range 4 {
					s.grow(1)
				}
				s.promoteUnheard()
				s.expect(s.round(restore.CopyOptions{From: change(s, s.to).Store, To: backup.Store}), restore.ErrCopyRefused, "histories differ")

				s.restoreIn(stale.Store, restore.Options{})
				s.must(s.round(restore.CopyOptions{From: s.moved(stale).Store, To: backup.Store}))
			})
		})
	}
}

func TestAnotherCopyDoesNotPassForTheOldSite(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		other := s.duplicate(s.to)
		s.promoteUnheard()

		p := s.open(s.to.Store, other.Store)
		if s.must(p.Fence(s.ctx)); p.OldFenced {
			s.failf("expected the old site not to count as fenced")
		}
	})
}

func TestACancellationWithReadOnlyKeysFailsWhileTheOldSiteIsClosed(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		s.stop()

		// The keys lose their right after the request to close.
		var puts atomic.Int64
		old := faulty.New(s.bucket.Store, 1)
		old.SetHook(func(op faulty.Op) error {
			if op.Kind == object.OpPut && puts.Add(1) > 1 {
				return object.NewError("put", op.Key, object.ErrDenied, nil)
			}
			return nil
		})

		_, _, err := s.open(s.to.Store, old).Planned(s.ctx, time.Second)
		s.expect(err, object.ErrDenied, "the old site refuses writes")

		s.must(s.open(s.to.Store, s.bucket.Store).Cancel(s.ctx))
		s.must(s.open(s.to.Store, old).Cancel(s.ctx))
	})
}

func TestACopyDoesNotFollowWhereNothingSaysHowFarThePromotedOneWas(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		second := s.duplicate(s.to)
		s.promote(s.to)

		// Version 0.3.0 records no point.
		s.to.write(clusterID+"/handovers/first.ends", []byte(`{"v":1,"topics":{}}`))
		s.expect(s.round(restore.CopyOptions{From: s.moved(s.to).Store, To: second.Store}), restore.ErrCopyRefused, "nothing says how far")
		s.must(s.round(restore.CopyOptions{From: s.to.Store, To: second.Store}))
	})
}

func TestEndsThatAnOlderCopierHasKeptAreNotBelieved(t *testing.T) {
	inScene(t, func(s scene) {
		s.promoteUnheard()
		next := &bucket{Store: memory.New(memory.Options{}), life: s.life}
		s.must(s.round(restore.CopyOptions{From: s.to.Store, To: next.Store}))

		_, err := restore.ReadEnds(s.ctx, next.Store, s.bucket.Store)
		s.expect(err, restore.ErrNotReplaced, "")

		forgetVersions(next)
		s.promote(next)

		_, err = restore.ReadEnds(s.ctx, next.Store, s.bucket.Store)
		s.expect(err, restore.ErrNotReplaced, "")
	})
}

func TestALaterSiteLeavesAFinalHandoverAlone(t *testing.T) {
	inScene(t, func(s scene) {
		s.promoteWithoutALoss()
		latest := s.successor(s.to)
		s.fences(latest, s.bucket)

		_, _, err := restore.Rejoin(s.ctx, restore.CopyOptions{From: latest.Store, To: s.bucket.Store, Say: (&output{}).say}, false)
		s.must(err)
	})
}

func TestAMovedSiteFencesWithoutItsHandover(t *testing.T) {
	inScene(t, func(s scene) {
		s.promoteUnheard()
		moved := s.moved(s.to)
		moved.take(clusterID + "/handovers/first")

		if !s.fences(moved, s.bucket) {
			s.failf("expected the first site to be fenced")
		}
	})
}

func TestGoingBackNamesDamagedEnds(t *testing.T) {
	inScene(t, func(s scene) {
		s.promoteUnheard()
		for _, damaged := range []string{`{`, `{"v":1}`, `{"v":1,"topics":{"t":[{"end":-1}]}}`} {
			s.to.write(clusterID+"/handovers/first.ends", []byte(damaged))
			s.expectRefusal(true, format.ErrCorrupt, "put it back from a copy")
		}
	})
}

func TestVerifyMendsTheEndsInACopy(t *testing.T) {
	inScene(t, func(s scene) {
		s.promoteUnheard()
		backup := &bucket{Store: memory.New(memory.Options{}), life: s.life}
		s.must(s.round(restore.CopyOptions{From: s.to.Store, To: backup.Store}))

		const key = clusterID + "/handovers/first.ends"
		for _, harm := range []string{"removed", "truncated", "outdated"} {
			harms[harm](backup, key, []byte(`{"v":1,"topics":{}}`))
			if found, said := s.verify(s.to.Store, backup.Store); found != (verified{1, 0}) || !bytes.Equal(backup.read(key), s.to.read(key)) {
				s.failf("%s: expected one repair, found %+v: %v", harm, found, said.lines)
			}
		}

		intact := backup.read(key)
		harms["truncated"](s.to, key, nil)
		if s.must(s.round(restore.CopyOptions{From: s.to.Store, To: backup.Store})); !bytes.Equal(backup.read(key), intact) {
			s.failf("the source's damage has replaced the copy's intact object")
		}
	})
}

func TestABackupFollowsOverARestoreAndAPromotion(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		s.restoreIn(s.bucket.Store, restore.Options{})

		s.must(s.round(restore.CopyOptions{From: s.successor(s.bucket).Store}))
		if !s.drillPasses(s.to.Store) {
			s.failf("expected a whole copy")
		}
	})
}

func TestAnOlderCopyThatWasPromotedHasChangedNothing(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		stale := s.duplicate(s.to)
		s.create("late")
		s.checkpoint()
		s.stop()
		s.must(s.round(restore.CopyOptions{}))

		s.promote(stale)
		s.promote(s.to)
		s.fences(s.to, stale)

		remainder, err := restore.FindRemainder(s.ctx, s.to.Store, stale.Store)
		if s.must(err); len(remainder.Changes) > 0 {
			s.failf("expected no change, found %q", remainder.Changes)
		}
	})
}

func TestCopiesFromBeforeAndAfterARestoreFenceEachOther(t *testing.T) {
	for _, laterStays := range []bool{true, false} {
		t.Run(fmt.Sprint(laterStays), func(t *testing.T) {
			inScene(t, func(s scene) {
				s.stop()
				s.must(s.round(restore.CopyOptions{}))
				s.promote(s.to)

				s.restoreIn(s.bucket.Store, restore.Options{})
				stays, loses := s.successor(s.bucket), s.to
				if !laterStays {
					stays, loses = loses, stays
				}

				if !s.fences(stays, loses) {
					s.failf("expected the other site to be fenced")
				}
				ends, err := restore.ReadEnds(s.ctx, stays.Store, loses.Store)
				if s.must(err); !ends.Unknown() {
					s.failf("expected all records to count as missing, found %+v", ends)
				}
			})
		})
	}
}

func TestALostSchemaIsNotTakenFromAnotherHistory(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		s.useRegistry(true)
		s.stop()

		s.promote(s.to)
		s.registerAtThePromotedSite()
		latest := s.successor(s.to)

		lost := schemalog.EntryKey(clusterID, 1)
		latest.take(lost)
		remainder, err := restore.FindRemainder(s.ctx, latest.Store, s.bucket.Store)
		if s.must(err); slices.Contains(remainder.Objects, lost) {
			s.failf("expected the first site's entry not to pass for %s", lost)
		}
	})
}

func TestAMoveMendsTheRecordOfAPromotion(t *testing.T) {
	inScene(t, func(s scene) {
		s.promoteWithoutALoss()
		keys := s.to.Keys()
		key := keys[slices.IndexFunc(keys, func(key string) bool { return strings.HasSuffix(key, ".ends") })]

		next := s.moved(s.to)
		next.take(key)
		mended, err := restore.MendAfterMove(s.ctx, next.Store, s.to.Store, false)
		if s.must(err); mended.Copied != 1 || !slices.Contains(next.Keys(), key) {
			s.failf("expected %s to be copied, found %+v", key, mended)
		}

		next.take(key)
		s.to.write(key, []byte("damaged"))
		mended, err = restore.MendAfterMove(s.ctx, next.Store, s.to.Store, false)
		if s.must(err); len(mended.Damage) > 0 {
			s.failf("expected no reason to keep the old store, found %q", mended.Damage)
		}
	})
}
