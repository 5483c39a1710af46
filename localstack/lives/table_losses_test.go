package lives

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata/settings"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// newestMetadata is the key of the only table's last metadata file, of fewer than ten.
func newestMetadata(b *bucket) string {
	isOther := func(key string) bool { return !strings.HasSuffix(key, ".metadata.json") }
	return slices.Max(slices.DeleteFunc(keysIn(b, string(format.FolderTables)), isOther))
}

func (s scene) expectLostRows(store object.Store, key string) {
	plan, err := restore.Look(s.ctx, restore.Options{Store: store})
	if s.must(err); len(plan.Gaps) != 1 || !strings.Contains(plan.Gaps[0].Reason, key) {
		s.failf("expected a gap that names %s, found %v", key, plan.Gaps)
	}
}

func TestTheLossOfATablesNewestVersionIsNoticed(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createTable()
		s.addRows(p)
		s.addRows(p)
		s.stop()

		key := newestMetadata(s.bucket)
		s.bucket.take(key)

		s.expectLostRows(s.bucket.Store, key)
		s.expect(s.round(restore.CopyOptions{}), restore.ErrCopyLoss, key)
	})
}

func TestALostVersionIsNotTakenForAnotherHistory(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createTable()
		s.addRows(p)
		s.addRows(p)
		s.must(s.round(restore.CopyOptions{}))
		s.checkpoint()

		key := newestMetadata(s.bucket)
		s.bucket.take(key)

		s.expect(s.round(restore.CopyOptions{}), restore.ErrCopyLoss, key)
		s.must(s.round(restore.CopyOptions{AcceptLoss: true}))
	})
}

// rotting returns one object with other bytes than it has the checksum of.
type rotting struct {
	object.Store
	key string
}

func (r *rotting) GetRange(ctx context.Context, key string, offset int64, p []byte) (int, error) {
	n, err := r.Store.GetRange(ctx, key, offset, p)
	if at := bytes.Index(p[:n], []byte(`"name":"value"`)); at >= 0 && key == r.key {
		copy(p[at:], `"name":"valve"`)
	}
	return n, err
}

func TestATablesMetadataIsHeldAgainstItsChecksum(t *testing.T) {
	inScene(t, func(s scene) {
		s.addRows(s.createTable())
		s.stop()

		rotten := &rotting{s.bucket.Store, newestMetadata(s.bucket)}
		s.expectLostRows(rotten, rotten.key)

		prefix, _, _ := strings.Cut(rotten.key, "metadata/")
		if _, err := (tables.Bucket{Store: rotten, Cluster: clusterID}).Backup(s.ctx, prefix, 0); !tables.Damaged(err) {
			s.failf("expected a copier to find damage, found %v", err)
		}
	})
}

func TestATableWhoseFolderIsLostDoesNotBeginAgain(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createTable()
		s.addRows(p)

		for _, key := range keysIn(s.bucket, string(format.FolderTables)) {
			s.bucket.take(key)
		}
		s.addRows(p)
		s.stop()

		if keys := keysIn(s.bucket, string(format.FolderTables)); len(keys) > 0 {
			s.failf("expected no new table, found %v", keys)
		}
		s.expectLostRows(s.bucket.Store, "says that the table exists")
		s.expect(s.round(restore.CopyOptions{}), restore.ErrCopyLoss, "says that the table exists")
	})
}

func TestACopierNoticesAVersionWhoseNumberIsUsedAgain(t *testing.T) {
	for _, later := range []int{1, 2} {
		t.Run(fmt.Sprint(later, " later versions"), func(t *testing.T) {
			inScene(t, func(s scene) {
				p := s.createTable()
				s.addRows(p)
				s.addRows(p)

				running := s.copier(restore.CopyOptions{})
				_, err := running.Round(s.ctx)
				s.must(err)

				key := newestMetadata(s.bucket)
				prefix, _, _ := strings.Cut(key, "metadata/")
				s.bucket.take(key)
				s.bucket.take(prefix + format.TableHint)
				s.bucket.take(keysIn(s.bucket, string(format.FolderOutliving))[0])
				for range later {
					s.addRows(p)
				}

				if _, err = running.Round(s.ctx); later == 1 {
					s.expect(err, restore.ErrCopyLoss, "has given its number to another")
					err = s.round(restore.CopyOptions{AcceptLoss: true})
				}
				s.must(err)

				ends, err := s.readTables(s.plan(s.to.Store), s.to.Store)
				if s.must(err); ends[0] != p.end {
					s.failf("expected the copy's table to reach offset %d, found %d", p.end, ends[0])
				}
			})
		})
	}
}

// The source's later versions may lack rows that the copy has, such as after `topic empty --with-table`.
func TestVerifyTakesNoLaterVersionForTheRecordedOne(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createTable()
		s.addRows(p)
		s.addRows(p)
		s.must(s.round(restore.CopyOptions{}))
		s.addRows(p)

		whole, recorded := s.to.Keys(), newestMetadata(s.to)
		s.to.take(recorded)
		if found, said := s.verify(s.bucket.Store, s.to.Store); found != (verified{Repaired: 1}) || !slices.Equal(s.to.Keys(), whole) {
			s.failf("expected only %s to be copied, found %+v and also %v: %v", recorded, found, without(s.to.Keys(), whole), said.lines)
		}

		s.to.take(recorded)
		s.bucket.take(recorded)
		if found, said := s.verify(s.bucket.Store, s.to.Store); found != (verified{Lost: 1}) || s.drillPasses(s.to.Store) {
			s.failf("expected both checks to miss %s, found %+v: %v", recorded, found, said.lines)
		}

		s.must(s.round(restore.CopyOptions{}))
		if found, said := s.verify(s.bucket.Store, s.to.Store); found != (verified{}) || !s.drillPasses(s.to.Store) {
			s.failf("expected a whole copy after the next round, found %+v: %v", found, said.lines)
		}
	})
}

func TestADamagedOlderVersionExpiresFromTheCopy(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createTable()
		s.addRows(p)
		s.must(s.round(restore.CopyOptions{}))

		key := newestMetadata(s.to)
		s.to.write(key, []byte("damaged"))
		for range 4 {
			s.addRows(p)
			s.must(s.round(restore.CopyOptions{Keep: time.Second}))
		}

		if slices.Contains(s.to.Keys(), key) || !s.drillPasses(s.to.Store) {
			s.failf("expected a whole copy without %s", key)
		}
	})
}

func TestACopyDoesNotHideANewTableBehindAFormerOne(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createTable()
		for range 3 {
			s.addRows(p)
		}
		s.must(s.round(restore.CopyOptions{}))

		// The next life's table counts from 1, as at a site that has never had the former one.
		for _, key := range slices.Concat(keysIn(s.bucket, string(format.FolderTables)), keysIn(s.bucket, string(format.FolderOutliving))) {
			s.bucket.take(key)
		}
		s.addRows(p)
		s.stop()
		s.restoreIn(s.bucket.Store, restore.Options{})

		s.expect(s.round(restore.CopyOptions{}), restore.ErrCopyRefused, "a former table")
	})
}

func TestATableDoesNotGoOnFromAnOlderFolderThatIsPutBack(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createTable()
		s.addRows(p)
		older := s.duplicate(s.bucket)
		s.addRows(p)

		newest := newestMetadata(s.bucket)
		for _, key := range keysIn(s.bucket, string(format.FolderTables)) {
			s.bucket.take(key)
		}
		for _, key := range keysIn(older, string(format.FolderTables)) {
			s.bucket.write(key, older.read(key))
		}

		s.addRows(p)
		s.stop()
		s.expectLostRows(s.bucket.Store, newest)
	})
}

func TestASweepKeepsTheFilesOfASnapshotWhoseIDIsUsedAgain(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createTable()
		for range 2 {
			s.addRows(p)
			s.must(s.round(restore.CopyOptions{}))
		}

		key := newestMetadata(s.bucket)
		prefix, _, _ := strings.Cut(key, "metadata/")
		for _, lost := range append(keysIn(s.bucket, string(format.FolderOutliving)), key, prefix+format.TableHint) {
			s.bucket.take(lost)
		}

		lostAt := time.Now()
		s.addRows(p)
		s.addRows(p)
		s.must(s.round(restore.CopyOptions{}))

		copied := tables.Bucket{Store: s.to.Store, Cluster: clusterID}
		s.must(copied.SweepBackups(s.ctx, lostAt.UnixMilli(), []string{prefix}))
		s.plan(s.to.Store)
	})
}

func TestARestoreToATimeMissesTheTableOfACompactedTopic(t *testing.T) {
	inScene(t, func(s scene) {
		config := maps.Clone(topicConfigs[2])
		config[settings.TableValues], config[settings.TableRetention] = "text", "-1"
		s.createWith("keys", config)

		p := s.history.topics[len(s.history.topics)-1].partitions[0]
		for range 10 {
			s.write(p, nil)
		}
		s.fillTable(p)
		s.writable(p.key()).compact()
		s.sleep(5 * time.Minute)
		s.checkpoint()

		for _, key := range keysIn(s.bucket, "tables/keys/") {
			s.bucket.take(key)
		}

		plan, err := restore.Look(s.ctx, restore.Options{Store: s.bucket.Store, To: time.Now()})
		if s.must(err); len(plan.Gaps) != 1 || plan.Gaps[0].Topic != "keys" {
			s.failf("expected the table as a gap, found %v", plan.Gaps)
		}
	})
}

func TestAChangelogThatIsWrittenAgainIsNamed(t *testing.T) {
	for retention, isLost := range map[string]bool{"-2": true, "-1": false} {
		t.Run("retention="+retention, func(t *testing.T) {
			inScene(t, func(s scene) {
				config := maps.Clone(topicConfigs[2])
				config[settings.TableValues], config[settings.TableRetention] = "text", retention
				s.createWith("keys", config)

				p := s.history.topics[len(s.history.topics)-1].partitions[0]
				for range 10 {
					s.write(p, nil)
				}
				s.fillTable(p)
				s.writable(p.key()).compact()
				s.sleep(5 * time.Minute)
				s.checkpoint()
				s.must(s.round(restore.CopyOptions{}))

				said := &output{}
				_, err := restore.Look(s.ctx, restore.Options{Store: s.to.Store, Say: said.say})
				if s.must(err); said.has("that compaction has removed: keys") != isLost {
					s.failf("expected a warning = %t, found %q", isLost, said.lines)
				}

				s.promoteWithoutALoss()
				remainder, err := restore.FindRemainder(s.ctx, s.to.Store, s.bucket.Store)
				if s.must(err); (len(remainder.Rows) == 1) != isLost {
					s.failf("expected rows to be named = %t, found %q", isLost, remainder.Rows)
				}
				if isLost {
					s.expectRefusal(false, restore.ErrLeftBehind, "")
				}
			})
		})
	}
}
