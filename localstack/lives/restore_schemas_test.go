package lives

import (
	"slices"
	"strings"
	"testing"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
)

// A copy has recorded where its schema log ends, so the last entry is missed too.
func TestARestoreFromACopyNamesEachLostSchema(t *testing.T) {
	inGeneratedScene(t, 1, func(s scene, _ *bucket) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))

		lostIn := func(b *bucket) []restore.Gap {
			plan, err := restore.Look(s.ctx, restore.Options{Store: b.Store})
			s.must(err)
			return plan.Gaps
		}

		keys := keysIn(s.to, string(format.FolderSchemaEntries))
		if lost := lostIn(s.to); len(lost) > 0 || len(keys) < 2 {
			s.failf("expected a whole copy with several schemas, found %v, and as lost %v", keys, lost)
		}

		for _, key := range slices.Concat(keys[:2], keys[len(keys)-1:]) {
			harmed := s.duplicate(s.to)
			harmed.take(key)

			if lost := lostIn(harmed); len(lost) != 1 || !strings.Contains(lost[0].Reason, key) {
				s.failf("expected that %s is named, found %v", key, lost)
			}
		}
	})
}
