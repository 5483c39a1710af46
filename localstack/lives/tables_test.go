package lives

import (
	"context"
	"errors"
	"fmt"
	"path"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// tableLog gives the tables' writer the records of the cluster that runs.
type tableLog struct {
	*index.Reader
	life *life
}

// Look implements tables.Log.
func (l tableLog) Look(_ context.Context, t *metadata.Topic, _ []int64) (all []*tables.Bounds) {
	for n := range int32(len(t.Shards)) {
		_, v := l.life.owner(partition.Key{Topic: t.ID, Partition: n})
		stored := index.Partition{Manifest: v.Manifest, Ref: v.Ref, LogStart: v.LogStart, TieredEnd: v.TieredEnd, Loans: v.Loans}
		all = append(all, &tables.Bounds{Stored: stored, Stable: v.LSO, End: v.HW, Aborted: v.Aborted})
	}
	return all
}

// createTable returns a partition of a new topic whose table outlives its records.
func (s scene) createTable() *partitionLog {
	s.createWith("rows", map[string]string{"retention.ms": "-1", settings.TableValues: "text", settings.TableRetention: "-1"})
	return s.history.topics[len(s.history.topics)-1].partitions[0]
}

var writingTables sync.Mutex

// runAlone keeps the pooled encoders of Parquet, which have channels, within one bubble. Two collections empty a pool.
func runAlone(ctx context.Context, writer *tables.Tables) {
	writingTables.Lock()
	defer writingTables.Unlock()

	runtime.GC()
	runtime.GC()
	writer.Run(ctx)
}

// addRows gives the table a new version, with rows that its topic then no longer has.
func (s scene) addRows(p *partitionLog) {
	s.write(p, nil)
	s.takeRows(p)
}

// takeRows has the table take a partition's records, and deletes those.
func (s scene) takeRows(p *partitionLog) {
	s.fillTable(p)

	_, at := s.writable(p.key()).do(&partition.DeleteRecords{Key: p.key(), Offset: p.end})
	p.add(&event{entry: at, kind: startEvent, offset: p.end})
	s.checkpoint()
}

// fillTable has the table take a partition's records.
func (s scene) fillTable(p *partitionLog) {
	s.writable(p.key()).upload()

	writer := tables.New(tables.Options{
		Bucket: tables.Bucket{Store: s.bucket.Store, Cluster: clusterID, URL: "s3://lives"},
		View:   s.broker.view, Log: tableLog{s.broker.reader, s.life}, Leads: func(metadata.ShardID) bool { return true },
		TempDir: s.t.TempDir(), RestoreWindow: time.Hour, Logger: quiet,
	})
	ctx, cancel := context.WithTimeout(s.ctx, 10*time.Second)
	defer cancel()
	runAlone(ctx, writer)
}

// readTables reads all files of a plan's tables, as a drill does. It returns how far each one's first partition goes.
func (s scene) readTables(plan *restore.Plan, store object.Store) (ends []int64, _ error) {
	bucket := tables.Bucket{Store: store, Cluster: clusterID}
	for _, t := range plan.Topics {
		if !tables.Enabled(t) {
			continue
		}

		version, err := bucket.Load(s.ctx, t)
		if err = errors.Join(err, bucket.Check(s.ctx, t, false)); err != nil {
			return nil, err
		}
		ends = append(ends, version.NextOffset(0))
	}
	return ends, nil
}

func TestTheCopierMissesATableThatHasBegunAgain(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createTable()
		for range 4 {
			s.addRows(p)
		}
		s.must(s.round(restore.CopyOptions{}))

		for _, key := range slices.Concat(keysIn(s.bucket, string(format.FolderTables)), keysIn(s.bucket, string(format.FolderOutliving))) {
			s.bucket.take(key)
		}
		s.addRows(p)

		// To go on would give a copy that passes every check, and lacks the table's new rows. To try again would delete the old ones later.
		for _, acceptLoss := range []bool{false, true} {
			s.expect(s.round(restore.CopyOptions{AcceptLoss: acceptLoss}), restore.ErrCopyRefused, "has gone on without version")
		}

		// While the new table cannot be read, it must not pass for a mere loss.
		failing := unreadable{s.bucket.Store, newestMetadata(s.bucket)}
		s.expect(s.round(restore.CopyOptions{From: failing, AcceptLoss: true}), object.ErrUnavailable, "the source")
	})
}

// A table follows a restore only once brokers have run, and the copy may be promoted before that.
func TestACopyGetsWhatARestoreHasLeftForATable(t *testing.T) {
	inScene(t, func(s scene) {
		s.addRows(s.createTable())
		s.must(s.round(restore.CopyOptions{}))
		s.stop()

		restored := s.restoreIn(s.bucket.Store, restore.Options{})
		s.must(s.round(restore.CopyOptions{}))

		note := fmt.Sprintf("/restored-%d.json", restored.Number)
		if !slices.ContainsFunc(s.to.Keys(), func(key string) bool { return strings.HasSuffix(key, note) }) {
			s.failf("expected %s in the copy, found %v", note, keysIn(s.to, string(format.FolderTables)))
		}
	})
}

func TestVerifyLeavesANewTableToTheCopier(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createTable()
		s.checkpoint()
		s.must(s.round(restore.CopyOptions{}))
		s.addRows(p)

		if found, said := s.verify(s.bucket.Store, s.to.Store); found != (verified{}) {
			s.failf("expected nothing to repair, found %+v: %v", found, said.lines)
		}
	})
}

// A restore to a time needs them, and only the old store could give them back.
func TestTheEndOfAMoveMendsATablesEarlierSnapshots(t *testing.T) {
	inScene(t, func(s scene) {
		s.createWith("rows", map[string]string{
			"retention.ms": "-1", settings.TableValues: "text", settings.TableRetention: "-1", settings.TableMode: settings.ModeUpsert,
		})
		p := s.history.topics[len(s.history.topics)-1].partitions[0]
		s.addRows(p)
		s.addRows(p)

		isMetadata := func(key string) bool { return !strings.HasSuffix(key, ".avro") && !strings.HasSuffix(key, ".parquet") }
		files := slices.DeleteFunc(keysIn(s.bucket, string(format.FolderTables)), isMetadata)
		s.addRows(p)
		s.stop()

		// Half of a manifest list lacks a part of its header. Brokers read no further than that.
		cutEnd := func(b *bucket, key string, _ []byte) bool {
			body := b.read(key)
			b.write(key, body[:len(body)-1])
			return true
		}

		for name, damage := range map[string]harm{"removed": harms["removed"], "truncated": harms["truncated"], "shortened": cutEnd} {
			harmed := s.duplicate(s.bucket)
			for _, key := range files {
				damage(harmed, key, nil)
			}

			mended, err := restore.MendAfterMove(s.ctx, harmed.Store, s.bucket.Store, false)
			if s.must(err); len(mended.Damage) > 0 || mended.Copied != len(files) {
				s.failf("expected %d %s files to be copied again, found %d and %v. It lacks %v",
					len(files), name, mended.Copied, mended.Damage, without(files, harmed.Keys()))
			}
		}

		// The old store is of no use for what it lacks too.
		isList := func(key string) bool { return strings.HasSuffix(key, "-list.avro") }
		slices.Sort(files)
		s.bucket.take(files[slices.IndexFunc(files, isList)])

		mended, err := restore.MendAfterMove(s.ctx, s.duplicate(s.bucket).Store, s.bucket.Store, false)
		if s.must(err); len(mended.Damage) > 0 {
			s.failf("expected no reason to keep the old store, found %v", mended.Damage)
		}
	})
}

// forgetVersions leaves a copy's state without the fields that version 0.3.0 does not write.
func forgetVersions(copied *bucket) {
	state := restore.CopyStateKey(clusterID)
	older := strings.NewReplacer(`"tables"`, `"unknown"`, `"recent_ms"`, `"unknown"`)
	copied.write(state, []byte(older.Replace(string(withoutChecksum(copied.read(state))))))
}

// withoutChecksum is one of the copier's JSON objects as version 0.3.0 writes it. A test can change its fields.
func withoutChecksum(body []byte) []byte {
	return regexp.MustCompile(`,"crc32c":"\w+"`).ReplaceAll(body, nil)
}

// Without its hint and its newest metadata file, the copy's table looks whole at the version before.
func TestVerifyMissesTheCheckpointsVersionIfNothingInTheCopyNamesIt(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createTable()
		for range 2 {
			s.addRows(p)
			s.must(s.round(restore.CopyOptions{}))
		}
		s.addRows(p)

		forgetVersions(s.to)
		had := newestMetadata(s.to)
		s.to.take(had)
		s.to.take(path.Dir(had) + "/version-hint.text")

		found, said := s.verify(s.bucket.Store, s.to.Store)
		if found != (verified{Repaired: 1}) || newestMetadata(s.to) != had {
			s.failf("expected %s to be copied again, found %+v and %s: %v", had, found, newestMetadata(s.to), said.lines)
		}
	})
}

// The source's oldest version then tells only that the checkpoint's had a lower number.
func TestVerifyAsksForNoVersionThatHasExpiredInTheSource(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createTable()
		s.addRows(p)
		s.must(s.round(restore.CopyOptions{}))
		forgetVersions(s.to)

		var expired []string
		for range 2 {
			expired = append(expired, newestMetadata(s.bucket))
			s.addRows(p)
		}
		for _, key := range expired {
			s.bucket.take(key)
		}

		if found, said := s.verify(s.bucket.Store, s.to.Store); found != (verified{}) {
			s.failf("expected a whole copy, found %+v: %v", found, said.lines)
		}
	})
}

// The source's later versions may lack rows that the copy has had.
func TestVerifyTakesTheCheckpointsVersionIfNoneIsRecorded(t *testing.T) {
	for name, lose := range map[string]func(copied *bucket){
		"its metadata file is lost":    func(b *bucket) { b.take(newestMetadata(b)) },
		"its metadata file is damaged": func(b *bucket) { b.write(newestMetadata(b), []byte("{")) },
		"all its files are lost": func(b *bucket) {
			for _, key := range tableKeys(b, "") {
				b.take(key)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				p := s.createTable()
				s.addRows(p)
				s.must(s.round(restore.CopyOptions{}))
				s.addRows(p)
				s.must(s.round(restore.CopyOptions{}))
				s.addRows(p)

				forgetVersions(s.to)
				had := newestMetadata(s.to)
				lose(s.to)
				found, said := s.verify(s.bucket.Store, s.to.Store)
				if found != (verified{Repaired: 1}) || newestMetadata(s.to) != had || !s.drillPasses(s.to.Store) {
					s.failf("expected %s to be copied again, found %+v and %s: %v", had, found, newestMetadata(s.to), said.lines)
				}

				lose(s.to)
				s.bucket.take(had)
				if found, said := s.verify(s.bucket.Store, s.to.Store); found != (verified{Lost: 1}) {
					s.failf("expected %s to be missed, found %+v: %v", had, found, said.lines)
				}
			})
		})
	}
}

// The time is simulated.
func TestManyTablesInADistantStoreAreReadSideBySide(t *testing.T) {
	inScene(t, func(s scene) {
		const count, latency = 160, 100 * time.Millisecond
		for n := range count {
			s.createWith(fmt.Sprint("rows", n), map[string]string{settings.TableValues: "text", settings.TableRetention: "-1"})
		}
		s.checkpoint()
		s.stop()

		distant := faulty.New(s.bucket.Store, 1)
		distant.SetLink(faulty.Link{FirstByte: latency})

		began := time.Now()
		s.must(s.round(restore.CopyOptions{From: distant}))
		s.plan(distant)

		if took := time.Since(began); took > 2*count*latency {
			s.failf("expected less than two requests' time for each table, found %v", took)
		}

		distantCopy := faulty.New(s.to.Store, 1)
		distantCopy.SetLink(faulty.Link{FirstByte: latency})

		began = time.Now()
		if found, said := s.verify(distant, distantCopy); found != (verified{}) {
			s.failf("expected a whole copy, found %+v: %v", found, said.lines)
		}
		if took := time.Since(began); took > count*latency {
			s.failf("expected --verify to take less than one request's time for each table, found %v", took)
		}
	})
}

// leaveDeletedTables makes a copy with tables that no checkpoint has. The next round sweeps.
func (s scene) leaveDeletedTables(count int) {
	s.must(s.round(restore.CopyOptions{}))
	for n := range count {
		deleted := &metadata.Topic{Name: fmt.Sprint("rows", n), ID: metadata.TopicID{1}}
		s.to.write(tables.Bucket{Cluster: clusterID}.Prefix(deleted)+"data/0000000001-a.parquet", []byte("rows"))
	}
	s.grow(1)
}

// The time is simulated. Records that come during a round wait for the next.
func TestTheSweepOfManyTablesIsSpreadOverRounds(t *testing.T) {
	inScene(t, func(s scene) {
		const count = 400
		s.leaveDeletedTables(count)

		distant := faulty.New(s.to.Store, 1)
		distant.SetLink(faulty.Link{FirstByte: 100 * time.Millisecond})
		step, stop := s.followInSteps(restore.CopyOptions{To: distant})
		defer stop()

		for round, before := 1, count; before > 0; round++ {
			left := len(keysIn(s.to, string(format.FolderTables)))
			if swept := before - left; swept == 0 || swept > count/2 {
				s.failf("expected round %d to sweep a part of %d tables, found that it left %d", round, before, left)
			}

			before = left
			if s.grow(1); !step() {
				s.failf("expected round %d to succeed", round+1)
			}
		}
	})
}

func TestASweepGoesOnWhileTheClusterIsQuiet(t *testing.T) {
	inScene(t, func(s scene) {
		s.leaveDeletedTables(400)

		distant := faulty.New(s.to.Store, 1)
		distant.SetLink(faulty.Link{FirstByte: 100 * time.Millisecond})
		step, stop := s.followInSteps(restore.CopyOptions{To: distant})
		defer stop()

		for before := len(tableKeys(s.to, "")); before > 0; {
			succeeded := step()
			left := len(tableKeys(s.to, ""))
			if !succeeded || left == before {
				s.failf("expected a round without new records to sweep on, found %d tables left", left)
			}
			before = left
		}
	})
}

// The time is simulated.
func TestACopierWarnsOfTablesThatHoldRecordsUp(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createTable()
		s.addRows(p)

		source, said := faulty.New(s.bucket.Store, 1), &output{}
		step, stop := s.followInSteps(restore.CopyOptions{From: source, Say: said.say})
		defer stop()

		for _, delay := range []time.Duration{0, time.Second} {
			s.addRows(p)
			source.SetLink(faulty.Link{FirstByte: delay})

			if succeeded := step(); !succeeded || said.has("new records have waited") != (delay > 0) {
				s.failf("with a delay of %v: expected a round that warns only of a slow source, found %t and %v", delay, succeeded, said.lines)
			}
		}
	})
}

// Each run would begin with the same tables, and never come to the last.
func TestACopyThatDoesNotFollowSweepsAllTablesAtOnce(t *testing.T) {
	inScene(t, func(s scene) {
		s.leaveDeletedTables(400)

		distant := faulty.New(s.to.Store, 1)
		distant.SetLink(faulty.Link{FirstByte: 100 * time.Millisecond})
		s.must(s.round(restore.CopyOptions{To: distant}))

		if left := len(tableKeys(s.to, "")); left > 0 {
			s.failf("expected no table to be left, found %d", left)
		}
	})
}

func TestATableThatCannotBeSweptIsReported(t *testing.T) {
	inScene(t, func(s scene) {
		s.leaveDeletedTables(1)

		to := faulty.New(s.to.Store, 1)
		to.SetHook(func(op faulty.Op) error {
			if isDeletion(op) && strings.HasSuffix(op.Key, ".parquet") {
				return object.NewError("delete", op.Key, object.ErrDenied, nil)
			}
			return nil
		})
		s.expect(s.round(restore.CopyOptions{To: to}), object.ErrDenied, "of the tables")
	})
}

// Its newest version is older than all checkpoints that the copy keeps.
func TestTheQuietTableOfADeletedTopicIsKeptUntilItsLastCheckpointExpires(t *testing.T) {
	inScene(t, func(s scene) {
		o := restore.CopyOptions{Keep: 10 * time.Minute}
		p := s.createTable()
		s.addRows(p)
		s.pass(2 * o.Keep)
		s.must(s.round(o))

		_, _, err := metadata.DeleteTopic(s.ctx, s.broker.etcd, p.topic.name, p.topic.id)
		s.must(err)
		s.checkpoint()

		for _, kept := range []bool{true, false} {
			s.must(s.round(o))
			if files := tableKeys(s.to, ".parquet"); (len(files) > 0) != kept {
				s.failf("expected the table's rows: %t, found %v", kept, files)
			}
			s.pass(2 * o.Keep)
		}
	})
}

func TestACopyOfACopyMissesAWholeTable(t *testing.T) {
	inScene(t, func(s scene) {
		s.addRows(s.createTable())
		s.must(s.round(restore.CopyOptions{}))
		for _, key := range keysIn(s.to, string(format.FolderTables)) {
			s.to.take(key)
		}

		err := s.round(restore.CopyOptions{From: s.to.Store, To: memory.New(memory.Options{})})
		s.expect(err, nil, "of the table in")
	})
}
