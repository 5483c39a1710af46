package lives

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/schemalog"
)

// This file has what happens to a store after a check has begun, or between two steps that trust each other.

func TestVerifyFindsDamageAfterItsCheckpointHasExpired(t *testing.T) {
	inScene(t, func(s scene) {
		s.copyBriefly()
		checkpoint := format.CutKey(clusterID, s.plan(s.to.Store).Cut.Number)
		s.to.flipByte(keysIn(s.to, "segments/")[0])

		goOn := sync.OnceFunc(s.copyBriefly)
		slow := intercepted{Store: s.to.Store, head: func(key string) {
			if format.LayoutOf(key).Folder == format.KindSnapshot.Folder() {
				goOn()
			}
		}}

		found, said := s.verify(s.bucket.Store, slow)
		if found != (verified{Repaired: 1}) || slices.Contains(s.to.Keys(), checkpoint) {
			s.failf("expected one repair after %s has expired, found %+v: %v", checkpoint, found, said.lines)
		}
	})
}

func TestTheCopierMissesEachEntryOfTheSchemaLog(t *testing.T) {
	for _, name := range []string{"removed", "truncated"} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				s.fill()
				second := schemalog.EntryKey(clusterID, 2)
				harms[name](s.bucket, second, nil)

				s.expect(s.round(restore.CopyOptions{}), restore.ErrCopyLoss, second)
				s.must(s.round(restore.CopyOptions{AcceptLoss: true}))
				if copied := keysIn(s.to, string(format.FolderSchemaEntries)); !slices.Equal(copied, s.schemaEntries()) {
					s.failf("expected the entries that the source has, found %v", copied)
				}
			})
		})
	}
}

// No checkpoint refers to it yet, and no later segment shows the hole.
func TestTheCopierMissesTheNewestSegment(t *testing.T) {
	inScene(t, func(s scene) {
		newest := s.uploadAfterARound()
		intact := s.bucket.read(newest)
		harms["truncated"](s.bucket, newest, nil)
		s.expect(s.round(restore.CopyOptions{}), restore.ErrCopyLoss, newest)

		s.bucket.write(newest, intact)
		if s.must(s.round(restore.CopyOptions{})); !slices.Contains(s.to.Keys(), newest) {
			s.failf("expected %s to be copied once it is back", newest)
		}
	})
}

// uploadAfterARound returns the key of a segment that neither the copy nor a checkpoint has.
func (s scene) uploadAfterARound() string {
	s.must(s.round(restore.CopyOptions{}))
	before := keysIn(s.bucket, "segments/")
	s.upload(1)

	return slices.DeleteFunc(keysIn(s.bucket, "segments/"), func(key string) bool { return slices.Contains(before, key) })[0]
}

func TestTheCopierPassesADamagedNewestSegmentOnlyIfItMay(t *testing.T) {
	inScene(t, func(s scene) {
		newest := s.uploadAfterARound()
		s.bucket.flipByte(newest)

		unlisted := faulty.New(s.bucket.Store, 1)
		unlisted.SetHook(func(op faulty.Op) error {
			if op.Kind == object.OpList && op.Key == newest {
				return faulty.ErrAway
			}
			return nil
		})
		s.expect(s.round(restore.CopyOptions{From: unlisted}), object.ErrUnavailable, "")

		said := &output{}
		if s.must(s.round(restore.CopyOptions{AcceptLoss: true, Say: said.say})); !said.has(newest) {
			s.failf("expected %s to be named, found %v", newest, said.lines)
		}
	})
}

func TestADamagedOrphanOfARepeatedUploadIsNoLoss(t *testing.T) {
	inScene(t, func(s scene) {
		newest := s.uploadAfterARound()
		name, err := format.ParseName(strings.TrimPrefix(newest, clusterID+"/"))
		s.must(err)

		name.Random++
		orphan := clusterID + "/" + name.Key()
		s.bucket.write(orphan, s.bucket.read(newest))
		s.bucket.flipByte(orphan)
		s.must(s.round(restore.CopyOptions{}))
	})
}

func TestAnOrphanThatIsDeletedDuringARoundIsNoLoss(t *testing.T) {
	inScene(t, func(s scene) {
		orphan := s.uploadAfterARound()

		scrubbed := faulty.New(s.bucket.Store, 1)
		scrub := sync.OnceFunc(func() { s.bucket.take(orphan) })
		scrubbed.SetHook(func(op faulty.Op) error {
			if op.Kind == object.OpGet && op.Key == orphan {
				scrub()
			}
			return nil
		})

		if s.must(s.round(restore.CopyOptions{From: scrubbed})); slices.Contains(s.bucket.Keys(), orphan) {
			s.failf("expected the round to ask for %s", orphan)
		}
	})
}

func TestADamagedSchemaInTheCopyIsNotBlamedOnTheSource(t *testing.T) {
	inScene(t, func(s scene) {
		s.useRegistry(true)
		s.must(s.round(restore.CopyOptions{}))
		harms["truncated"](s.to, schemalog.EntryKey(clusterID, 1), nil)

		s.useRegistry(true)
		s.expect(s.round(restore.CopyOptions{}), nil, "--verify")
		s.verify(s.bucket.Store, s.to.Store)
		s.must(s.round(restore.CopyOptions{}))
	})
}

func TestChecksOfABackupNoticeThatItsSourceWasReplaced(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		backup := restore.CopyOptions{To: s.duplicate(s.to).Store}

		ended := make(chan error, 1)
		go func() { ended <- s.copier(backup).Follow(s.t.Context(), nil) }()
		s.sleep(time.Minute)

		_, _, _, err := s.open(s.to.Store, s.bucket.Store).AfterLoss(s.ctx)
		s.must(err)
		if s.sleep(time.Hour); len(ended) == 0 {
			s.failf("the copier goes on")
		}
		s.expect(<-ended, restore.ErrCopyRefused, "was replaced at")

		_, err = s.copier(backup).Verify(s.ctx)
		s.expect(err, restore.ErrCopyRefused, "was replaced at")

		// A copy that saves what only the old site has is as new as it can be.
		saved := memory.New(memory.Options{})
		s.must(s.round(restore.CopyOptions{To: saved}))
		s.verify(s.bucket.Store, saved)
	})
}

func TestVerifyNamesTheSiteThatHasTheClusterAfterGoingBack(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		backup := s.duplicate(s.to)
		s.sleep(time.Minute)
		s.promoteWithoutALoss()

		_, _, err := restore.Rejoin(s.ctx, s.goingBack(), true)
		s.must(err)
		s.must(s.round(s.goingBack()))

		// So far the source is only a copy.
		_, err = s.copier(restore.CopyOptions{To: backup.Store}).Verify(s.ctx)
		s.expect(err, restore.ErrCopyRefused, "was replaced at")

		_, _, _, err = s.open(s.bucket.Store, s.to.Store).AfterLoss(s.ctx)
		s.must(err)

		_, err = s.copier(restore.CopyOptions{To: backup.Store}).Verify(s.ctx)
		s.expect(err, restore.ErrCopyRefused, "has the cluster again")
		_, err = s.copier(restore.CopyOptions{From: s.to.Store, To: backup.Store}).Verify(s.ctx)
		s.expect(err, restore.ErrCopyRefused, "was replaced at")

		s.must(s.round(restore.CopyOptions{To: backup.Store}))
		s.verify(s.bucket.Store, backup.Store)
	})
}

func TestGoingBackChecksAgainWhenItIsRepeated(t *testing.T) {
	inScene(t, func(s scene) {
		s.useRegistry(true)
		s.promoteWithoutALoss()

		_, _, err := restore.Rejoin(s.ctx, restore.CopyOptions{From: s.to.Store, To: withoutDeletions(s.bucket.Store), Say: (&output{}).say}, true)
		s.expect(err, object.ErrUnavailable, "")

		entry := schemalog.EntryKey(clusterID, 1)
		s.to.take(entry)
		s.expectRefusal(true, restore.ErrCopyLoss, entry)
	})
}

func withoutDeletions(store object.Store) object.Store {
	failing := faulty.New(store, 1)
	failing.SetHook(func(op faulty.Op) error {
		if op.Kind == object.OpDelete {
			return faulty.ErrAway
		}
		return nil
	})
	return failing
}

func TestARestoreOfAReplacedSiteSkipsBeyondThePromotedOne(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		s.sleep(3 * time.Hour)
		s.grow(1)
		s.stop()

		_, _, promoted, err := s.open(s.to.Store, nil).AfterLoss(s.ctx)
		s.must(err)
		s.expect(restore.LearnOfPromotion(s.ctx, s.bucket.Store, memory.New(memory.Options{})), object.ErrNotFound, "")
		s.must(restore.LearnOfPromotion(s.ctx, s.bucket.Store, s.to.Store))

		restored, err := s.plan(s.bucket.Store).SkipOffsets(s.ctx, restore.Options{Store: s.bucket.Store}, restore.SkipAuto)
		if s.must(err); restored <= promoted {
			s.failf("expected a skip of more than %d, found %d", promoted, restored)
		}
	})
}

func TestAPlannedPromotionRepairsTheCopyFirst(t *testing.T) {
	inScene(t, func(s scene) {
		s.fill()
		s.must(s.round(restore.CopyOptions{}))
		s.to.take(keysIn(s.to, "segments/")[0])
		s.to.take(schemalog.EntryKey(clusterID, 1))

		_, _, err := s.open(s.to.Store, s.bucket.Store).Planned(s.ctx, time.Second)
		s.expect(err, nil, "has not closed")
		if problems := s.drillProblems(s.to.Store); len(problems) > 0 {
			s.failf("expected a whole copy, found %v", problems)
		}
	})
}

// withoutSnapshots is a store that fails for a part of its objects.
type withoutSnapshots struct{ object.Store }

func (w withoutSnapshots) GetRange(ctx context.Context, key string, offset int64, p []byte) (int, error) {
	if format.LayoutOf(key).Folder == format.KindSnapshot.Folder() {
		return 0, object.NewError("get", key, object.ErrUnavailable, nil)
	}
	return w.Store.GetRange(ctx, key, offset, p)
}

func TestAPlannedPromotionTakesNoOutageForDamage(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		p := s.open(withoutSnapshots{s.to.Store}, s.bucket.Store)
		p.Say = func(text string, _ ...any) {
			if strings.Contains(text, "not whole") {
				s.t.Errorf("expected no word of damage, found %q", text)
			}
		}

		_, _, err := p.Planned(s.ctx, time.Second)
		s.expect(err, object.ErrUnavailable, "the copy")
	})
}

func TestOnlyOneOfTwoCopiesIsPromotedAsPlanned(t *testing.T) {
	scripted(t, func(l *life) {
		s := scene{l, &bucket{Store: memory.New(memory.Options{}), life: l}}
		s.must(s.round(restore.CopyOptions{}))
		finish := l.stallPlanned()

		_, _, err := s.open(s.to.Store, s.bucket.Store).Planned(s.ctx, time.Second)
		s.must(finish())
		if err == nil || !strings.Contains(err.Error(), "has begun") {
			s.failf("expected a refusal of the second, found %v", err)
		}
	})
}

func TestVerifyDoesNotMissTheVersionsThatACopierSweepsMeanwhile(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createUpserts()
		copier := s.copier(restore.CopyOptions{Keep: time.Minute})
		copyRows := func() {
			for range 3 {
				s.sleep(40 * time.Second)
				s.addRows(p)
				_, err := copier.Round(s.ctx)
				s.must(err)
			}
		}
		copyRows()
		newest := newestMetadata(s.to)

		goOn := sync.OnceFunc(copyRows)
		slow := intercepted{Store: s.to.Store, head: func(key string) {
			if format.LayoutOf(key).Folder == format.KindSnapshot.Folder() {
				goOn()
			}
		}}

		found, said := s.verify(s.bucket.Store, slow)
		if found != (verified{}) || slices.Contains(s.to.Keys(), newest) {
			s.failf("expected no repair after %s has expired, found %+v: %v", newest, found, said.lines)
		}
	})
}
