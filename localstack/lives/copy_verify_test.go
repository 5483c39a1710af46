package lives

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/schemalog"
)

// This file has what --verify may take from the source and write into the copy, and how it judges the copy's state.

// verified is what --verify has found in a copy.
type verified struct{ Repaired, Lost int64 }

// verify also returns what was said.
func (s scene) verify(from, to object.Store) (verified, *output) {
	s.t.Helper()
	said := &output{}
	found, err := s.copier(restore.CopyOptions{From: from, To: to, Say: said.say}).Verify(s.ctx)
	s.must(err)
	return verified{found.Repaired, found.Lost}, said
}

// part promotes a copy that lacks the old site's last schema, segments and checkpoint. The promoted site gives
// their numbers to others. It returns both sites' stores.
func (s scene) part() (old, promoted *bucket) {
	s.useRegistry(true)
	s.useRegistry(true)
	s.must(s.round(restore.CopyOptions{}))

	third := schemalog.EntryKey(clusterID, 3)
	s.useRegistry(true)
	another := s.bucket.read(third)
	s.bucket.take(third)
	s.registry.meanings[3], s.registry.due[3] = "", false

	s.useRegistry(true)
	s.grow(2)
	s.stop()

	_, _, _, err := s.open(s.to.Store, nil).AfterLoss(s.ctx)
	s.must(err)
	s.to.write(third, another)
	return s.bucket, s.to
}

func TestVerifyTakesNothingOfAnotherHistory(t *testing.T) {
	inScene(t, func(s scene) {
		old, promoted := s.part()
		whole := &bucket{Store: memory.New(memory.Options{}), life: s.life}
		point, err := s.copier(restore.CopyOptions{From: old.Store, To: whole.Store}).Round(s.ctx)
		s.must(err)

		// The old site has gone on for one checkpoint or more.
		founding := format.CutKey(clusterID, s.plan(promoted.Store).Cut.Number)
		for _, key := range []string{schemalog.EntryKey(clusterID, point.Schemas), founding} {
			if slices.Equal(whole.read(key), promoted.read(key)) {
				s.failf("expected the sites to differ in %s", key)
			}

			backup := s.duplicate(whole)
			backup.take(key)
			before := slices.Clone(backup.Keys())

			found, said := s.verify(promoted.Store, backup.Store)
			if found.Lost != 1 || !said.has("another history") || !slices.Equal(backup.Keys(), before) {
				s.failf("expected %s to stay lost, found %+v: %v", key, found, said.lines)
			}
			if found, said := s.verify(old.Store, backup.Store); found.Repaired != 1 || found.Lost != 0 {
				s.failf("expected the old site to have %s, found %+v: %v", key, found, said.lines)
			}
		}

		// What the sites had before they parted is the same in both.
		whole.take(schemalog.EntryKey(clusterID, 1))
		whole.take(format.CutKey(clusterID, point.Since))
		if found, said := s.verify(promoted.Store, whole.Store); found.Repaired != 2 || found.Lost != 0 {
			s.failf("expected a schema and a checkpoint to be repaired, found %+v: %v", found, said.lines)
		}
	})
}

// A clone of the copy is promoted for a test, and that site's copier is given the real copy.
func TestVerifyRefusesACopyThatHasFollowedAnotherSite(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		clone := s.duplicate(s.to)
		s.stop()

		_, _, _, err := s.open(clone.Store, nil).AfterLoss(s.ctx)
		s.must(err)
		s.verify(clone.Store, s.to.Store)
		s.must(s.round(restore.CopyOptions{From: clone.Store}))

		_, err = s.copier(restore.CopyOptions{}).Verify(s.ctx)
		s.expect(err, restore.ErrCopyRefused, "histories differ")

		// Later checkpoints of the real site do not continue the copy either.
		for range 3 {
			s.restoreIn(s.bucket.Store, restore.Options{})
		}
		_, err = s.copier(restore.CopyOptions{}).Verify(s.ctx)
		s.expect(err, restore.ErrCopyRefused, "histories differ")
	})
}

func TestACopyOfACopyGoesOnAfterARestoreOfTheCluster(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		offSite := restore.CopyOptions{From: s.to.Store, To: s.duplicate(s.to).Store}

		s.stop()
		s.restoreIn(s.bucket.Store, restore.Options{})
		s.must(s.round(restore.CopyOptions{}))

		s.verify(offSite.From, offSite.To)
		s.must(s.round(offSite))
	})
}

// The other site is restored in a clone of the bucket, so it has no id, as one that 0.3.0 has promoted.
func TestACopyDoesNotFollowACopyOfASiteThatHadLess(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		other := s.duplicate(s.bucket)

		p := s.history.partitions()[0]
		s.write(p, nil)
		s.writable(p.key()).upload()
		s.must(s.round(restore.CopyOptions{}))
		s.stop()

		s.restoreIn(other.Store, restore.Options{})
		ofOther := memory.New(memory.Options{})
		s.must(s.round(restore.CopyOptions{From: other.Store, To: ofOther}))

		s.expect(s.round(restore.CopyOptions{From: ofOther}), restore.ErrCopyRefused, "histories differ")
	})
}

func TestVerifyPassesACopyThatIsBehindAPromotionAndAMove(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		behind := s.duplicate(s.to)
		s.grow(2)
		s.must(s.round(restore.CopyOptions{}))

		s.stop()
		s.promote(s.to)
		s.verify(s.moved(s.to).Store, behind.Store)
	})
}

var (
	stateKey = restore.CopyStateKey(clusterID)
	spareKey = format.FolderSpareCopyState.In(clusterID)
)

// intercepted is a store that calls a function before each HEAD and PUT, if that is set.
type intercepted struct {
	object.Store
	head func(key string)
	put  func(key string) error
}

// Head implements object.Store.
func (i intercepted) Head(ctx context.Context, key string) (object.Info, error) {
	if i.head != nil {
		i.head(key)
	}
	return i.Store.Head(ctx, key)
}

// Put implements object.Store.
func (i intercepted) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if i.put != nil {
		if err := i.put(key); err != nil {
			return err
		}
	}
	return i.Store.Put(ctx, key, body, o)
}

func TestVerifyOnlyReadsAWholeCopy(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		earlier := s.to.read(stateKey)
		s.grow(2)
		s.must(s.round(restore.CopyOptions{}))

		for name, change := range map[string]func(*bucket){
			"a copier of 0.3.0 has written no spare":   func(b *bucket) { b.take(spareKey) },
			"a copier of 0.3.0 has gone on":            func(b *bucket) { b.write(spareKey, earlier) },
			"a copier has written only the spare, yet": func(b *bucket) { b.write(stateKey, earlier) },
		} {
			copied := s.duplicate(s.to)
			change(copied)

			readOnly := intercepted{Store: copied.Store, put: func(string) error { return errors.New(name + ", and --verify writes") }}
			if found, said := s.verify(s.bucket.Store, readOnly); found != (verified{}) {
				s.failf("%s: expected nothing, found %+v: %v", name, found, said.lines)
			}
		}
	})
}

func TestVerifyYieldsTheStateToACopier(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		s.to.take(stateKey)
		s.grow(2)

		var later []byte
		slow := intercepted{Store: s.to.Store, put: func(string) error {
			err := s.round(restore.CopyOptions{})
			later = s.to.read(stateKey)
			return err
		}}

		s.verify(s.bucket.Store, slow)
		if !slices.Equal(s.to.read(stateKey), later) {
			s.failf("expected the copier's state %s, found %s", later, s.to.read(stateKey))
		}
	})
}

// drillProblems are those that a drill finds without reading records.
func (s scene) drillProblems(copied object.Store) []string {
	s.t.Helper()
	problems, err := s.open(copied, nil).Problems(s.ctx, s.plan(copied))
	s.must(err)
	return problems
}

// So a copier of 0.3.0 leaves it during its first round.
func TestVerifyDoesNotGiveUpACopyWithoutAStateOrACheckpoint(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		for _, key := range append(keysIn(s.to, string(format.FolderCheckpoints)), stateKey, spareKey) {
			s.to.take(key)
		}

		_, err := s.copier(restore.CopyOptions{}).Verify(s.ctx)
		s.expect(err, nil, "let that end")
	})
}

func TestAnOutdatedStateFailsTheChecks(t *testing.T) {
	inScene(t, func(s scene) {
		const remedy = "Make a new copy in an empty place"
		s.must(s.round(restore.CopyOptions{}))
		earlier := s.to.read(stateKey)
		s.grow(2)
		s.must(s.round(restore.CopyOptions{}))

		for _, missing := range []string{stateKey, spareKey, ""} {
			copied := s.duplicate(s.to)
			copied.write(stateKey, earlier)
			copied.write(spareKey, earlier)
			if missing != "" {
				copied.take(missing)
			}
			before := slices.Clone(copied.Keys())

			_, err := s.copier(restore.CopyOptions{To: copied.Store}).Verify(s.ctx)
			if s.expect(err, nil, remedy); !slices.Equal(copied.Keys(), before) {
				s.failf("the copy has changed: %v", copied.Keys())
			}
			if problems := s.drillProblems(copied.Store); len(problems) != 1 || !strings.Contains(problems[0], remedy) {
				s.failf("expected the drill to name the remedy, found %v", problems)
			}
		}
	})
}

func TestAnAnnouncedCheckpointPassesTheChecks(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		s.grow(2)
		s.grow(2)

		killed := intercepted{Store: s.to.Store, put: func(key string) error {
			if key == spareKey {
				return errors.New("killed")
			}
			return nil
		}}
		s.expect(s.round(restore.CopyOptions{To: killed}), nil, "killed")

		found, _ := s.verify(s.bucket.Store, s.to.Store)
		if problems := s.drillProblems(s.to.Store); found != (verified{}) || len(problems) > 0 {
			s.failf("expected a whole copy, found %+v and %v", found, problems)
		}
	})
}

// torn is a directory with a truncated file. Such a store finds the damage itself, until the object is written again.
type torn struct {
	object.Store
	keys map[string]bool
}

// GetRange implements object.Store.
func (t torn) GetRange(ctx context.Context, key string, at int64, p []byte) (int, error) {
	if t.keys[key] {
		return 0, object.ErrCorrupt
	}
	return t.Store.GetRange(ctx, key, at, p)
}

// Put implements object.Store.
func (t torn) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	delete(t.keys, key)
	return t.Store.Put(ctx, key, body, o)
}

func TestVerifyMendsTheMarker(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		whole := s.to.read(format.MarkerKey)

		mend := func(copied object.Store) {
			t.Helper()
			found, said := s.verify(s.bucket.Store, copied)
			if found != (verified{Repaired: 1}) || !slices.Equal(s.to.read(format.MarkerKey), whole) {
				s.failf("expected the marker to be repaired, found %+v: %v", found, said.lines)
			}
		}

		s.to.take(format.MarkerKey)
		mend(s.to.Store)
		mend(torn{s.to.Store, map[string]bool{format.MarkerKey: true}})

		// It is still valid JSON with another last character of its id.
		s.to.Corrupt(format.MarkerKey, int64(len(whole)-len("x\"}\n")))
		mend(s.to.Store)
	})
}

// copyBriefly has the copy keep its checkpoints for a minute, until it has let go of some.
func (s scene) copyBriefly() {
	copier := s.copier(restore.CopyOptions{Keep: time.Minute})
	for range 5 {
		s.sleep(40 * time.Second)
		s.grow(1)
		_, err := copier.Round(s.ctx)
		s.must(err)
	}
}

func TestARaisedKeepIsNoAlarm(t *testing.T) {
	inScene(t, func(s scene) {
		s.copyBriefly()
		oldest := keysIn(s.to, "cuts/")[0]
		if oldest == keysIn(s.bucket, "cuts/")[0] {
			s.failf("expected %s to have expired", oldest)
		}

		s.grow(1)
		s.must(s.round(restore.CopyOptions{}))
		if problems := s.drillProblems(s.to.Store); len(problems) > 0 {
			s.failf("expected a whole copy, found %v", problems)
		}

		// Those that were left are still expected.
		s.to.take(oldest)
		if problems := s.drillProblems(s.to.Store); len(problems) != 1 {
			s.failf("expected %s to be missed, found %v", oldest, problems)
		}
	})
}

func TestACheckpointThatExpiresDuringADrillIsNoAlarm(t *testing.T) {
	inScene(t, func(s scene) {
		s.copyBriefly()
		plan := s.plan(s.to.Store)
		newest := format.CutKey(clusterID, plan.Cut.Number)

		goOn := sync.OnceFunc(s.copyBriefly)
		slow := intercepted{Store: s.to.Store, head: func(key string) {
			if key == newest {
				goOn()
			}
		}}

		promotion := s.open(s.to.Store, nil)
		promotion.Copy = slow
		problems, err := promotion.Problems(s.ctx, plan)
		if s.must(err); len(problems) > 0 || slices.Contains(s.to.Keys(), newest) {
			s.failf("expected %s to expire in silence, found %v", newest, problems)
		}
	})
}

func TestACopyWithTwoTornStatesIsStillRestored(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		copied := torn{s.to.Store, map[string]bool{stateKey: true, spareKey: true}}

		_, err := s.copier(restore.CopyOptions{To: copied}).Verify(s.ctx)
		s.expect(err, format.ErrCorrupt, "`thermocline restore` still reads it")
		s.plan(copied)
	})
}

func TestALongRangeOfSchemasIsMissedOnce(t *testing.T) {
	inScene(t, func(s scene) {
		const entries = 40
		for range entries {
			s.useRegistry(true)
		}
		s.must(s.round(restore.CopyOptions{}))

		for _, key := range keysIn(s.to, string(format.FolderSchemaEntries)) {
			s.to.take(key)
		}
		for _, key := range []string{stateKey, spareKey} {
			s.to.write(key, bytes.Replace(withoutChecksum(s.to.read(key)), []byte(`"schemas":40`), []byte(`"schemas":4000000000`), 1))
		}

		found, said := s.verify(s.bucket.Store, s.to.Store)
		if found != (verified{Repaired: entries, Lost: 1}) || !said.has("41 to 4000000000") {
			s.failf("expected all that the source has to be repaired, and one report of the rest, found %+v: %v", found, said.lines)
		}
	})
}

func TestASpareThatAMoveTookAlongMakesNoCopy(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		_, _, _, err := s.open(s.to.Store, nil).AfterLoss(s.ctx)
		s.must(err)

		s.to.take(stateKey)
		done, err := (&restore.Promotion{Copy: s.to.Store}).Open(s.ctx)
		if s.must(err); !done {
			s.failf("expected the spare to count in the promoted store")
		}

		// A move of 0.3.0 leaves this one behind too.
		s.to.take(restore.PromotedKey(clusterID))
		_, err = (&restore.Promotion{Copy: s.to.Store}).Open(s.ctx)
		s.expect(err, restore.ErrNoCopy, "")
	})
}

func TestACopyWhoseStateMissesALifeIsNotTakenForPromoted(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		earlier := s.to.read(stateKey)

		s.must(s.plan(s.bucket).Carry(s.ctx, restore.Options{Store: s.bucket.Store, Say: (&output{}).say}, 0))
		s.must(s.round(restore.CopyOptions{}))
		s.to.take(spareKey)
		s.to.write(stateKey, earlier)

		s.expect(s.open(s.to.Store, nil).CheckWasPromoted(s.ctx), restore.ErrNoCopy, "was never promoted")
	})
}

func TestVerifyMendsADamagedSpare(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		intact := s.to.read(spareKey)
		s.to.write(spareKey, intact[:len(intact)/2])

		if _, said := s.verify(s.bucket.Store, s.to.Store); !said.has(spareKey) || !slices.Equal(s.to.read(spareKey), intact) {
			s.failf("expected the spare to be named and mended, found %s and %v", s.to.read(spareKey), said.lines)
		}
	})
}

// Its checksum is right, so only its number tells.
func TestACheckpointUnderAnothersNumberIsMended(t *testing.T) {
	inScene(t, func(s scene) {
		s.grow(1)
		s.grow(1)
		s.must(s.round(restore.CopyOptions{}))

		newest := s.plan(s.to.Store).Cut.Number
		key := format.CutKey(clusterID, newest)
		s.to.write(key, s.to.read(format.CutKey(clusterID, newest-1)))

		found, said := s.verify(s.bucket.Store, s.to.Store)
		if found != (verified{Repaired: 1}) || !slices.Equal(s.to.read(key), s.bucket.read(key)) {
			s.failf("expected %s to be repaired, found %+v: %v", key, found, said.lines)
		}
	})
}

func TestAPromotionMendsTheMarkersID(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		whole := s.to.read(format.MarkerKey)
		s.to.Corrupt(format.MarkerKey, int64(len(whole)-len("x\"}\n")))
		s.stop()

		s.promote(s.to)
		if found := s.to.read(format.MarkerKey); !slices.Equal(found, whole) {
			s.failf("expected the marker %s, found %s", whole, found)
		}
	})
}

// Not every store keeps a checksum, and a copy whose copier has stopped gets no later state.
func TestAMendedStateHasItsOwnChecksum(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		s.to.take(stateKey)
		s.verify(s.bucket.Store, s.to.Store)

		if mended := s.to.read(stateKey); bytes.Equal(mended, withoutChecksum(mended)) {
			s.failf("expected a checksum, found %s", mended)
		}
	})
}
