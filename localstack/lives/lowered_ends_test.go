package lives

import (
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/schemalog"
)

func TestARestoreToBeforeThePromotionKeepsTheSchemasCommon(t *testing.T) {
	inScene(t, func(s scene) {
		s.useRegistry(true)
		s.must(s.round(restore.CopyOptions{}))
		moment := time.Now()
		s.sleep(time.Minute)
		s.promoteWithoutALoss()
		s.restoreThePromotedSiteTo(moment)

		// The copier's state would tell it too.
		for _, key := range keysIn(s.to, "copy") {
			s.to.take(key)
		}
		entry := schemalog.EntryKey(clusterID, 1)
		s.to.flipByte(entry)

		remainder, err := restore.FindRemainder(s.ctx, s.to.Store, s.bucket.Store)
		if s.must(err); !slices.Equal(remainder.Objects, []string{entry}) {
			s.failf("expected that the old site can mend %s, found %+v", entry, remainder)
		}
	})
}

func TestARestoreThatReplacesDamagedEndsMakesNoSchemaACommonOne(t *testing.T) {
	inScene(t, func(s scene) {
		s.useRegistry(true)
		s.must(s.round(restore.CopyOptions{}))
		moment := time.Now()
		s.sleep(time.Minute)
		s.promoteWithoutALoss()

		// Each site gives the second entry to a schema of its own.
		s.registerAtTheOldSite()
		s.registerAtThePromotedSite()

		keys := s.to.Keys()
		s.to.write(keys[slices.IndexFunc(keys, func(key string) bool { return strings.HasSuffix(key, ".ends") })], []byte("{"))
		s.restoreThePromotedSiteTo(moment)
		s.to.flipByte(schemalog.EntryKey(clusterID, 2))

		remainder, err := restore.FindRemainder(s.ctx, s.to.Store, s.bucket.Store)
		if s.must(err); len(remainder.Objects) > 0 || len(remainder.Damage) != 1 {
			s.failf("expected damage that the old site cannot mend, found %+v", remainder)
		}
	})
}

// The backup has the first life. The promoted site was copied from the second, and is taken back to the first.
func TestABackupFollowsOverARestoreAPromotionAndARestoreToBeforeBoth(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))
		moment, backup := time.Now(), s.duplicate(s.to)
		s.sleep(time.Minute)

		s.restoreIn(s.bucket.Store, restore.Options{})
		s.must(s.round(restore.CopyOptions{}))
		s.promote(s.to)
		s.restoreThePromotedSiteTo(moment)

		s.must(s.round(restore.CopyOptions{From: s.to.Store, To: backup.Store}))
		if problems := s.drillProblems(backup.Store); len(problems) > 0 {
			s.failf("expected a whole copy, found %q", problems)
		}
	})
}
