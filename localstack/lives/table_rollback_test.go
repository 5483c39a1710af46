package lives

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata/settings"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// This file is about tables that need more than their newest version, since a restore takes them back.

// createUpserts returns a partition of a new topic with an upsert table.
func (s scene) createUpserts() *partitionLog {
	s.createWith("rows", map[string]string{"retention.ms": "-1", settings.TableValues: "text", settings.TableMode: settings.ModeUpsert})
	return s.history.topics[len(s.history.topics)-1].partitions[0]
}

// tableKeys returns those that have a text.
func tableKeys(b *bucket, text string) []string {
	return slices.DeleteFunc(keysIn(b, string(format.FolderTables)), func(key string) bool { return !strings.Contains(key, text) })
}

// copyBeforeATableGoesBack restores an earlier state, and makes a first copy before any broker has run.
func (s scene) copyBeforeATableGoesBack() {
	p := s.createUpserts()
	s.addRows(p)
	s.addRows(p)
	wanted := time.Now()
	s.addRows(p)
	s.sleep(time.Minute)
	s.stop()

	o := restore.Options{Store: s.bucket.Store, To: wanted}
	plan, err := restore.Look(s.ctx, o)
	s.must(err)
	s.must(plan.Carry(s.ctx, o, 0))

	// Only the restore makes the earlier versions count, since they are not recent.
	s.must(s.round(restore.CopyOptions{Keep: time.Minute}))
}

func TestACopyHasTheSnapshotThatATableGoesBackTo(t *testing.T) {
	inScene(t, func(s scene) {
		s.copyBeforeATableGoesBack()
		second := &bucket{Store: memory.New(memory.Options{}), life: s.life}
		s.must(s.round(restore.CopyOptions{From: s.to.Store, To: second.Store}))

		for _, copied := range []*bucket{s.to, second} {
			if !s.drillPasses(copied.Store) {
				s.failf("expected the drill to pass, found %v", s.plan(copied.Store).Gaps)
			}

			versions := tableKeys(copied, ".metadata.json")
			for _, key := range versions[:len(versions)-1] {
				copied.take(key)
			}

			plan, err := restore.Look(s.ctx, restore.Options{Store: copied.Store})
			s.must(err)
			if gaps := plan.Gaps; len(gaps) != 1 || !strings.Contains(gaps[0].Reason, "no snapshot") {
				s.failf("expected a gap without the earlier of %v, found %v", versions, gaps)
			}
		}
	})
}

// A promotion may abort a transaction whose rows the newest version has.
func TestOnlyAFirstRoundCopiesTheRecentVersionsOfAnUpsertTable(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createUpserts()

		for _, want := range []int{3, 4} {
			for range 3 {
				s.addRows(p)
			}
			s.must(s.round(restore.CopyOptions{}))

			if found, said := s.verify(s.bucket.Store, s.to.Store); found != (verified{}) {
				s.failf("expected nothing to repair, found %+v: %v", found, said.lines)
			}
			if versions := tableKeys(s.to, ".metadata.json"); len(versions) != want {
				s.failf("expected %d versions, found %v", want, versions)
			}
		}
	})
}

func TestWhatARestoreHasLeftForATableIsMissedAndMended(t *testing.T) {
	inScene(t, func(s scene) {
		s.copyBeforeATableGoesBack()
		note := tableKeys(s.to, "/restored-")[0]

		for _, name := range []string{"removed", "truncated"} {
			harmed := s.duplicate(s.to)
			harms[name](harmed, note, nil)
			if name == "truncated" && s.drillPasses(harmed.Store) {
				s.failf("the drill passes, and the table would stop at %s", note)
			}

			found, said := s.verify(s.bucket.Store, harmed.Store)
			if !slices.Contains(harmed.Keys(), note) || !slices.Equal(harmed.read(note), s.to.read(note)) {
				s.failf("expected --verify to mend a note that is %s, found %+v: %v", name, found, said.lines)
			}
		}
	})
}

func TestVerifyMendsTheVersionThatATableGoesBackTo(t *testing.T) {
	inScene(t, func(s scene) {
		s.copyBeforeATableGoesBack()
		s.harmed = func(key string) bool { return format.LayoutOf(key).Folder == format.FolderTables }

		s.must(s.harmEach(s.to, s.to, "", func(harmed *bucket, _ string) error {
			if found, said := s.verify(s.bucket.Store, harmed.Store); !s.drillPasses(harmed.Store) {
				return fmt.Errorf("the drill fails after --verify has found %+v: %v", found, said.lines)
			}
			return nil
		}))
	})
}

func TestOneVerifyMendsATableThatIsLostWhole(t *testing.T) {
	inScene(t, func(s scene) {
		s.copyBeforeATableGoesBack()

		for _, lost := range []string{"", "/metadata/", ".metadata.json"} {
			harmed := s.duplicate(s.to)
			for _, key := range tableKeys(harmed, lost) {
				harmed.take(key)
			}

			found, said := s.verify(s.bucket.Store, harmed.Store)
			if lacking := without(s.to.Keys(), harmed.Keys()); len(lacking) > 0 || !s.drillPasses(harmed.Store) {
				s.failf("without the objects that have %q, --verify has found %+v, and the copy lacks %v: %v", lost, found, lacking, said.lines)
			}
		}
	})
}

// copyBeforeDeletionsGoBack is copyBeforeATableGoesBack for a Debezium table. It returns two files of the version that this goes back to.
func (s scene) copyBeforeDeletionsGoBack() (rows, deletions string) {
	p := s.deleteARow()
	wanted := time.Now()
	rows, deletions = slices.Max(tableKeys(s.bucket, "/data/")), slices.Max(tableKeys(s.bucket, deletedKeysSuffix))
	s.change(p, "d", 2, 3, 4, 5, 6, 7, 8)
	s.stop()

	o := restore.Options{Store: s.bucket.Store, To: wanted}
	plan, err := restore.Look(s.ctx, o)
	s.must(err)
	s.must(plan.Carry(s.ctx, o, 0))

	s.must(s.round(restore.CopyOptions{}))
	return rows, deletions
}

// Both stores let go of earlier versions while --verify runs.
func TestVerifyPassesOverAnEarlierFileThatBothStoresLack(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.deleteARow()
		earlier := tableKeys(s.bucket, "-deletes.parquet")[0]
		s.change(p, "d", 2, 3, 4, 5, 6, 7, 8)
		s.must(s.round(restore.CopyOptions{}))

		s.bucket.take(earlier)
		s.to.take(earlier)
		if found, said := s.verify(s.bucket.Store, s.to.Store); found != (verified{}) {
			s.failf("expected nothing to repair, found %+v: %v", found, said.lines)
		}
	})
}

// unreadable is a store that fails to deliver one object.
type unreadable struct {
	object.Store
	key string
}

// GetRange implements object.Store.
func (u unreadable) GetRange(ctx context.Context, key string, at int64, p []byte) (int, error) {
	if key == u.key {
		return 0, object.ErrUnavailable
	}
	return u.Store.GetRange(ctx, key, at, p)
}

func TestTheDrillMissesEarlierDeletionsOnlyIfTheCopierBringsThem(t *testing.T) {
	inScene(t, func(s scene) {
		_, deletions := s.copyBeforeDeletionsGoBack()
		plan := s.plan(s.to.Store)

		problems, err := plan.ReadRollbacks(s.ctx, unreadable{s.to.Store, deletions})
		if len(problems) > 0 || !errors.Is(err, object.ErrUnavailable) {
			s.failf("expected an outage, found %v and %v", problems, err)
		}

		s.to.take(deletions)
		if problems, err = plan.ReadRollbacks(s.ctx, s.to.Store); len(problems) != 1 || err != nil {
			s.failf("expected one problem, found %v and %v", problems, err)
		}

		plan.Copy.RecentMilli = 0
		if problems, err = plan.ReadRollbacks(s.ctx, s.to.Store); len(problems) > 0 || err != nil {
			s.failf("expected no problem after a copier of 0.3.0, found %v and %v", problems, err)
		}
	})
}

func TestTheDrillReadsTheVersionThatATableGoesBackTo(t *testing.T) {
	inScene(t, func(s scene) {
		rows, deletions := s.copyBeforeDeletionsGoBack()

		// Without a data file the table takes a still earlier version.
		cases := []struct {
			key  string
			harm func(*bucket, string)
		}{
			{rows, (*bucket).flipByte},
			{deletions, func(b *bucket, key string) { b.write(key, make([]byte, len(b.read(key)))) }},
			{deletions, func(b *bucket, key string) { b.take(key) }},
		}
		for n, c := range cases {
			harmed := s.duplicate(s.to)
			if c.harm(harmed, c.key); s.drillPasses(harmed.Store) {
				s.failf("case %d: the drill passes without an intact %s", n, c.key)
			}

			found, said := s.verify(s.bucket.Store, harmed.Store)
			if !s.drillPasses(harmed.Store) || !slices.Equal(harmed.read(c.key), s.to.read(c.key)) {
				s.failf("case %d: expected --verify to mend %s, found %+v: %v", n, c.key, found, said.lines)
			}
		}
	})
}

func TestAYoungCopyKeepsTheRecentVersionsOfATable(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createUpserts()
		s.addRows(p)
		s.addRows(p)
		checkpoints := keysIn(s.bucket, string(format.FolderCheckpoints))
		for _, key := range checkpoints[:len(checkpoints)-1] {
			s.bucket.take(key)
		}

		for range 2 {
			s.must(s.round(restore.CopyOptions{}))
			s.checkpoint()
		}
		if versions := tableKeys(s.to, ".metadata.json"); len(versions) != 2 {
			s.failf("expected 2 versions, found %v", versions)
		}
	})
}

// Two sites may each have a restore with that number, and their notes tell the table to go back to different places.
func TestWhatARestoreHasLeftForATableIsNotTakenFromAnotherLife(t *testing.T) {
	inScene(t, func(s scene) {
		s.copyBeforeATableGoesBack()
		s.restoreIn(s.bucket.Store, restore.Options{})

		note := tableKeys(s.to, "/restored-")[0]
		harms["truncated"](s.to, note, nil)

		found, said := s.verify(s.bucket.Store, s.to.Store)
		if found != (verified{Lost: 1}) || !said.has("another history") {
			s.failf("expected %s to stay lost, found %+v: %v", note, found, said.lines)
		}
	})
}

// withoutVersions lists no table's metadata files, and delivers them.
type withoutVersions struct{ object.Store }

// List implements object.Store.
func (s withoutVersions) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	if strings.HasSuffix(prefix, "metadata/v") {
		return nil
	}
	return s.Store.List(ctx, prefix, after, fn)
}

func TestAnEmptyListingDoesNotShowThatATableHasNoEarlierVersions(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createUpserts()
		s.addRows(p)
		s.addRows(p)

		source := tables.Bucket{Store: s.bucket.Store, Cluster: clusterID}
		newest, err := source.Backup(s.ctx, source.Prefix(s.broker.view.Topic("rows")), 0)
		s.must(err)

		_, err = tables.Bucket{Store: withoutVersions{s.bucket.Store}, Cluster: clusterID}.Earlier(s.ctx, newest, tables.Lookback{})
		s.expect(err, object.ErrUnavailable, newest.MetadataKey())

		// A store that has lost the table has none.
		earlier, err := tables.Bucket{Store: s.to.Store, Cluster: clusterID}.Earlier(s.ctx, newest, tables.Lookback{})
		if s.must(err); len(earlier) > 0 {
			s.failf("expected no versions, found %d", len(earlier))
		}
	})
}
