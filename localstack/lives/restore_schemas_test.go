package lives

import (
	"fmt"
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

			harmed.write(key, []byte("lost\n"))
			if lost := lostIn(harmed); len(lost) != 1 || !strings.Contains(lost[0].Reason, key) {
				s.failf("expected that the truncated %s is named, found %v", key, lost)
			}
		}
	})
}

func TestARestoreFromACopyWarnsOfCachedSchemaIDs(t *testing.T) {
	inGeneratedScene(t, 1, func(s scene, _ *bucket) {
		s.stop()
		s.must(s.round(restore.CopyOptions{}))

		warns := func(b *bucket) bool {
			said := &output{}
			_, err := restore.Look(s.ctx, restore.Options{Store: b.Store, Say: said.say})
			s.must(err)
			return strings.Contains(fmt.Sprint(said.lines), "Restart the producers that use the registry")
		}

		if ofCopy, ofBucket := warns(s.to), warns(s.bucket); !ofCopy || ofBucket {
			s.failf("expected a warning for the copy alone, found %t for it, and %t for the bucket", ofCopy, ofBucket)
		}
	})
}

// A restore would take long to read them all.
func TestOnlyAVerificationReadsTheSchemasOfAPlausibleSize(t *testing.T) {
	inGeneratedScene(t, 1, func(s scene, _ *bucket) {
		s.stop()
		s.bucket.flipByte(keysIn(s.bucket, string(format.FolderSchemaEntries))[0])

		for verify, want := range map[bool]int{false: 0, true: 1} {
			lost, err := restore.SchemaCheck{Store: s.bucket.Store, Cluster: clusterID, Verify: verify}.Lost(s.ctx)
			if err != nil || len(lost) != want {
				s.failf("verify=%t: expected %d damaged entries, found %q, %v", verify, want, lost, err)
			}
		}
	})
}
