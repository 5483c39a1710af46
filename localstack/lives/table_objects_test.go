package lives

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata/settings"
	"thermocline/tiering/format"
	"thermocline/tiering/object/memory"
	"thermocline/wal/batch"
)

// This file harms the kinds of objects that only tables with keys have.

const deletedKeysSuffix = "-deleted-keys.bin"

// createChanges returns a partition of a new topic in the mode debezium. Only with a second one does a table remember deletions.
func (s scene) createChanges() *partitionLog {
	config := map[string]string{"retention.ms": "-1", settings.TableValues: "schema", settings.TableMode: settings.ModeDebezium}
	for n := 0; ; n++ {
		s.createWith(fmt.Sprint("changes", n), config)
		if partitions := s.history.topics[len(s.history.topics)-1].partitions; len(partitions) > 1 {
			return partitions[0]
		}
	}
}

// change writes an event of Debezium for each row, and has the table take them.
func (s scene) change(p *partitionLog, operation string, rows ...int) {
	const (
		id     = `"type":"struct","fields":[{"field":"id","type":"int32"}]`
		source = `{"field":"source","type":"struct","fields":[{"field":"connector","type":"string"},{"field":"lsn","type":"int64"}]}`
		fields = `{"field":"before",` + id + `},{"field":"after",` + id + `},` + source + `,{"field":"op","type":"string"}`
	)

	for _, row := range rows {
		image := "after"
		if operation == "d" {
			image = "before"
		}

		key := fmt.Sprintf(`{"schema":{%s},"payload":{"id":%d}}`, id, row)
		payload := fmt.Sprintf(`{%q:{"id":%d},"source":{"connector":"postgresql","lsn":%d},"op":%q}`, image, row, p.end+1, operation)
		value := fmt.Sprintf(`{"schema":{"type":"struct","fields":[%s]},"payload":%s}`, fields, payload)

		b := batch.NewBuilder(batch.BuilderOptions{})
		b.Add(time.Now().UnixMilli(), []byte(key), []byte(value))
		_, at := s.writable(p.key()).do(&partition.Produce{Key: p.key(), Batch: b.Build()})
		p.add(&event{entry: at, offset: p.end, record: record{key, value}})
	}
	s.takeRows(p)
}

// deleteARow leaves a table with a delete file and a remembered deletion.
func (s scene) deleteARow() *partitionLog {
	p := s.createChanges()
	s.change(p, "c", 1, 2, 3, 4, 5, 6, 7, 8)
	s.change(p, "d", 1)
	return p
}

func TestEachObjectOfADebeziumTableIsMissedOrNeedless(t *testing.T) {
	for name, play := range harmings {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				s.deleteARow()
				s.fill()

				for _, kind := range []string{deletedKeysSuffix, "-deletes.avro", "-deletes.parquet"} {
					if len(tableKeys(s.bucket, kind)) == 0 {
						s.failf("expected an object with %s, found %v", kind, tableKeys(s.bucket, ""))
					}
				}

				s.harmed = func(key string) bool {
					return slices.Contains([]format.Folder{format.FolderTables, format.FolderOutliving}, format.LayoutOf(key).Folder)
				}
				s.must(play(s, s.to, ""))
			})
		})
	}
}

func TestVerifyMendsTheDeletionsOfAnEarlierVersion(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.deleteARow()
		s.change(p, "d", 2)
		s.change(p, "d", 3)
		s.must(s.round(restore.CopyOptions{}))

		all := tableKeys(s.to, deletedKeysSuffix)
		if len(all) != 3 {
			s.failf("expected one for each deletion, found %v", all)
		}

		for _, key := range all {
			harmed := s.duplicate(s.to)
			harmed.take(key)
			if found, _ := s.verify(s.bucket.Store, harmed.Store); !slices.Contains(harmed.Keys(), key) {
				s.failf("expected --verify to mend %s, found %+v", key, found)
			}
		}
	})
}

func TestVerifyGoesOnBehindDeletionsThatBothStoresLack(t *testing.T) {
	inScene(t, func(s scene) {
		s.change(s.deleteARow(), "d", 2)
		s.must(s.round(restore.CopyOptions{}))

		all := tableKeys(s.to, deletedKeysSuffix)
		if len(all) != 2 {
			s.failf("expected one for each deletion, found %v", all)
		}

		for _, key := range all {
			s.bucket.take(key)
			s.to.take(key)
		}
		if found, said := s.verify(s.bucket.Store, s.to.Store); found != (verified{Lost: 2}) {
			s.failf("expected both to be missed, found %+v: %v", found, said.lines)
		}
	})
}

// Only a list's header names its files. A restore that goes back to its version finds damage behind that, and reports a gap.
func TestVerifyMendsTheManifestListOfAnEarlierVersion(t *testing.T) {
	inScene(t, func(s scene) {
		s.change(s.deleteARow(), "d", 2)
		s.must(s.round(restore.CopyOptions{}))

		lists := tableKeys(s.to, "-list.avro")
		if len(lists) < 3 {
			s.failf("expected earlier versions, found %v", lists)
		}

		for _, key := range lists {
			whole := s.to.read(key)
			rotten, short := s.duplicate(s.to), s.duplicate(s.to)
			rotten.Corrupt(key, int64(len(whole)-1))
			short.write(key, whole[:len(whole)-1])

			for _, harmed := range []*bucket{rotten, short} {
				if found, _ := s.verify(s.bucket.Store, harmed.Store); found != (verified{Repaired: 1}) || !slices.Equal(harmed.read(key), whole) {
					s.failf("expected --verify to mend %s, found %+v", key, found)
				}
			}
		}
	})
}

// A broker of 0.3.0 deletes them, so that happens during an upgrade.
func TestDeletionsThatTheSourceLacksFailNoCheck(t *testing.T) {
	inScene(t, func(s scene) {
		s.deleteARow()
		s.bucket.take(tableKeys(s.bucket, deletedKeysSuffix)[0])

		s.must(s.round(restore.CopyOptions{}))
		s.must(s.round(restore.CopyOptions{From: s.to.Store, To: memory.New(memory.Options{})}))

		if found, said := s.verify(s.bucket.Store, s.to.Store); found != (verified{}) || !s.drillPasses(s.to.Store) {
			s.failf("expected a whole copy, found %+v: %s", found, strings.Join(said.lines, "; "))
		}
	})
}

// That is how a copier of 0.3.0 leaves it, and --verify may have keys that only read.
func TestVerifyWritesNoDeletionsThatTheCopierHasNotRecorded(t *testing.T) {
	inScene(t, func(s scene) {
		s.deleteARow()
		s.sleep(time.Minute) // The copy then has no earlier versions either.
		s.grow(1)

		source := s.duplicate(s.bucket)
		source.take(tableKeys(source, deletedKeysSuffix)[0])
		s.must(s.round(restore.CopyOptions{From: source.Store, Keep: time.Minute}))

		if found, said := s.verify(s.bucket.Store, s.to.Store); found != (verified{}) {
			s.failf("expected nothing to repair, found %+v: %v", found, said.lines)
		}
	})
}

func TestLaterRoundsStillRecordATablesDeletions(t *testing.T) {
	inScene(t, func(s scene) {
		s.deleteARow()
		running := s.copier(restore.CopyOptions{})
		for range 2 {
			_, err := running.Round(s.ctx)
			s.must(err)
			s.grow(1)
		}

		s.to.take(tableKeys(s.to, deletedKeysSuffix)[0])
		if s.drillPasses(s.to.Store) {
			s.failf("the drill passes without the deletions")
		}
	})
}
