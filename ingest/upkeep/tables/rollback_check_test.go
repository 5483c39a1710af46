package tables

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/metadata/settings"
	"thermocline/tiering"
	"thermocline/tiering/object"
)

func TestARestoreForeseesThatAnUpsertTableLosesKeys(t *testing.T) {
	p := newUpserts(t)
	p.log.put(0, p.clock.UnixMilli(), []byte("ann"), []byte("old"))
	p.commitRecord("ann", "new")
	p.commitRecord("bob", "new")

	for name, c := range map[string]struct {
		logStart, end int64
		want          error
	}{
		"all records return":                   {logStart: 1, end: 3},
		"an earlier snapshot fits":             {logStart: 1, end: 2},
		"the topic has the replaced value":     {logStart: 0, end: 1},
		"neither a snapshot nor the topic has": {logStart: 1, end: 1, want: ErrNoSnapshot},
	} {
		err := p.CheckRollback(t.Context(), p.topic, Restored{Ends: []int64{c.end}}, RestoredLog{Starts: []int64{c.logStart}, CleanedTo: []int64{0}})
		if !errors.Is(err, c.want) {
			t.Errorf("%s: expected %v, found %v", name, c.want, err)
		}
	}
}

// newChangelog is a table that keeps each record of an empty topic for ever.
func newChangelog(t *testing.T) *people {
	p := newPeople(t, time.Hour)
	*p.log = *newLog(1)
	p.restoreWindow = time.Hour
	p.topic.Config[settings.TableRetention] = "-1"
	return p
}

// backup is what a copier takes of the table now.
func (p *people) backup() *Backup {
	backup, err := p.Backup(p.Context(), p.Prefix(p.topic), 0)
	must(p, err)
	return backup
}

// becomeCopy leaves the store with the metadata files that a copier writes for some versions.
func (p *people) becomeCopy(versions ...*Backup) {
	_, err := p.deleteWhere(p.Context(), p.Prefix(p.topic), func(name string) bool { return strings.HasPrefix(name, "metadata/v") })
	must(p, err)
	must(p, forgetExistence(p.Context(), p.Bucket, p.Prefix(p.topic)))

	for _, version := range versions {
		must(p, version.Commit(func(key string, body []byte, _ bool) error {
			return p.store.Put(p.Context(), key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)})
		}))
	}
}

func TestARestoreToATimeForeseesThatATableLacksRows(t *testing.T) {
	keep := func(*people) {}
	trim := func(p *people) { p.deleteRecords(2) }
	expire := func(p *people) { p.topic.Config[settings.TableRetention] = "1000" }
	switchOff := func(p *people) {
		must(p, p.drop(p.Context(), p.Prefix(p.topic)))
		p.log.start[0], p.progress = 2, progress{}
	}
	changeMode := func(p *people) {
		switchOff(p)
		p.topic.Config[settings.TableMode] = settings.ModeUpsert
	}

	const earlier, later = 0, 1
	for name, c := range map[string]struct {
		// afterwards is what happens after the restore's time. copied are the versions that a copy has, or nil for the cluster's store.
		afterwards          func(*people)
		copied              []int
		logStart, cleanedTo int64
		want                error
	}{
		"the store has the snapshot from before a trim":       {afterwards: trim, logStart: 2},
		"a later snapshot has all rows":                       {afterwards: keep, copied: []int{later}, logStart: 2},
		"a later snapshot is trimmed":                         {afterwards: trim, copied: []int{later}, logStart: 2, want: ErrNoSnapshot},
		"the topic has what was trimmed":                      {afterwards: trim, copied: []int{later}},
		"rows of a later snapshot have expired":               {afterwards: expire, copied: []int{later}, want: ErrNoSnapshot},
		"the topic leads on from an earlier snapshot":         {afterwards: trim, copied: []int{earlier, later}, logStart: 1},
		"retention has passed the only snapshot":              {afterwards: keep, copied: []int{earlier}, logStart: 2, want: ErrNoSnapshot},
		"compaction has passed the only snapshot":             {afterwards: keep, copied: []int{earlier}, cleanedTo: 2, want: ErrNoSnapshot},
		"the table has begun again":                           {afterwards: switchOff, logStart: 2, want: ErrNoSnapshot},
		"the table has begun again, and the topic has it all": {afterwards: switchOff},
		"the table has begun again in another mode":           {afterwards: changeMode, logStart: 2, want: ErrNoTable},
	} {
		t.Run(name, func(t *testing.T) {
			p := newChangelog(t)
			p.commitRecord("ann", "first")
			versions := []*Backup{p.backup()}
			p.commitRecord("ann", "second")

			topic, planned := *p.topic, Restored{To: p.clock.UnixMilli(), Ends: []int64{2}}
			topic.Config = maps.Clone(topic.Config)

			p.live(time.Minute)
			c.afterwards(p)
			p.commitRecord("bob", "third")
			versions = append(versions, p.backup())

			if c.copied != nil {
				p.becomeCopy(versions[c.copied[0] : 1+slices.Max(c.copied)]...)
			}

			err := p.CheckRollback(t.Context(), &topic, planned, RestoredLog{Starts: []int64{c.logStart}, CleanedTo: []int64{c.cleanedTo}})
			if !errors.Is(err, c.want) {
				t.Errorf("expected %v, found %v", c.want, err)
			}
		})
	}
}

func TestAChangelogDoesNotGoBackToASnapshotThatCompactionHasPassed(t *testing.T) {
	p := newChangelog(t)
	p.commitRecord("ann", "first")
	earlier := p.backup()

	p.commitRecord("ann", "second")
	p.commitRecord("ann", "third")
	at := p.clock

	p.live(time.Minute)
	p.commitRecord("bob", "lost")
	p.becomeCopy(earlier, p.backup())

	p.restoreTo(at, 0, 3)
	p.log.batches[0], p.log.cleaned[0] = p.log.batches[0][2:], 3
	p.expectValues("after the restore", "first second third")
}

func TestAnUpsertTableDoesNotGoBackBehindATombstoneThatIsGone(t *testing.T) {
	p := newUpserts(t)
	p.commitRecord("ann", "deleted")
	earlier := p.backup()

	p.log.put(0, p.clock.UnixMilli(), []byte("ann"), nil)
	p.commitRecord("bob", "kept")
	at := p.clock

	p.live(time.Minute)
	p.commitRecord("bob", "lost")
	p.becomeCopy(earlier, p.backup())

	p.restoreTo(at, 0, 3)
	p.log.batches[0], p.log.cleaned[0] = p.log.batches[0][2:], 3
	p.expectValues("after the restore", "kept")
}

func TestTheFilesOfARoundThatTheCopierHasNotFinishedGo(t *testing.T) {
	p := newUpserts(t)
	p.commitRecord("ann", "kept")
	copied := p.backup()

	for range 100 {
		p.commitRecord("bob", "lost")
	}
	p.becomeCopy(copied)
	p.restoreTo(time.Time{}, 0, 1)

	p.live(2 * time.Hour)
	p.expectValues("after the promotion", "kept")
	if p.stored("lost") {
		t.Errorf("expected no file of a version that the copy has never had, found %q", p.store.Keys())
	}
}

// Another broker has committed since the sweep's version was loaded, and has written the files of its next commit.
func TestASweepAfterARestoreLeavesTheFilesOfALaterWriter(t *testing.T) {
	p := newUpserts(t)
	p.commitRecord("ann", "kept")
	p.restoreTo(time.Time{}, 0, 1)
	p.live(2 * time.Hour)

	stale, err := p.Load(p.Context(), p.topic)
	must(p, err)
	for _, key := range []string{"bob", "cy", "dee"} {
		p.commitRecord(key, "later")
	}

	prefix := p.Prefix(p.topic)
	newest, _, err := p.newest(p.Context(), prefix)
	must(p, err)
	_, err = p.deleteWhere(p.Context(), prefix, func(name string) bool { return metadataVersion(name) == newest })
	must(p, err)

	before := p.store.Keys()
	_, err = p.sweep(p.Context(), prefix, stale)
	must(p, err)

	for _, key := range before {
		if writtenFor(key) > stale.Version && !slices.Contains(p.store.Keys(), key) {
			t.Errorf("a sweep of version %d has deleted %s", stale.Version, key)
		}
	}
}

// Retention has taken ann's value, so the topic cannot be read again, and erasure takes her row for a key that lives on.
func TestARestoreToATimeForeseesThatDeletedKeysAreBack(t *testing.T) {
	const beforeDeletion, afterDeletion, atThatTime, later = 0, 1, 2, 3
	for name, c := range map[string]struct {
		copied              []int
		logStart, cleanedTo int64
		trimmedTo           int64
		want                error
	}{
		"compaction has passed the earlier snapshot":    {copied: []int{beforeDeletion, later}, logStart: 1, cleanedTo: 2, want: ErrDeletedKeys},
		"a trim has taken the snapshot's rows":          {copied: []int{beforeDeletion, later}, logStart: 1, cleanedTo: 2, trimmedTo: 1},
		"compaction has only reached it":                {copied: []int{afterDeletion, later}, logStart: 1, cleanedTo: 2},
		"the topic is read again":                       {copied: []int{beforeDeletion, later}, cleanedTo: 2},
		"tombstones have waited for that very snapshot": {copied: []int{atThatTime, later}, logStart: 1, cleanedTo: 4},
		"they have waited for the newest snapshot":      {copied: []int{beforeDeletion, atThatTime}, logStart: 1, cleanedTo: 4},
	} {
		t.Run(name, func(t *testing.T) {
			p := newUpserts(t)
			p.commitRecord("ann", "deleted")
			versions := []*Backup{p.backup()}

			p.log.put(0, p.clock.UnixMilli(), []byte("ann"), nil)
			p.live(time.Minute)
			versions = append(versions, p.backup())

			p.commitRecord("bob", "kept")
			versions = append(versions, p.backup())
			planned := Restored{To: p.clock.UnixMilli(), Ends: []int64{4}}
			planned.Deletions.Before = map[int32]int64{0: c.trimmedTo}

			p.clock = p.clock.Add(time.Second)
			p.commitRecord("cy", "not in the table at that time")
			versions = append(versions, p.backup())
			p.becomeCopy(versions[c.copied[0]], versions[c.copied[1]])

			err := p.CheckRollback(t.Context(), p.topic, planned, RestoredLog{Starts: []int64{c.logStart}, CleanedTo: []int64{c.cleanedTo}})
			if !errors.Is(err, c.want) {
				t.Errorf("expected %v, found %v", c.want, err)
			}
		})
	}
}

// Brokers read only the header of a manifest list. Engines read the rest.
func TestChecksFindAFlippedBitInAManifestList(t *testing.T) {
	p := newUpserts(t)
	p.commitRecord("ann", "first")
	earlier, planned := p.backup(), Restored{To: p.clock.UnixMilli(), Ends: []int64{1}}
	p.clock = p.clock.Add(time.Second)
	p.commitRecord("ann", "second")

	flip := func(key string) {
		info, err := p.store.Head(t.Context(), key)
		must(t, err)
		p.store.Corrupt(key, info.Size-1)
	}

	flip(earlier.ListKey())
	if err := p.CheckRollback(t.Context(), p.topic, planned, RestoredLog{Starts: []int64{1}, CleanedTo: []int64{0}}); !Damaged(err) {
		t.Errorf("expected damage in the snapshot that a restore goes back to, found %v", err)
	}

	flip(p.backup().ListKey())
	for _, sampled := range []bool{false, true} {
		if err := p.Check(t.Context(), p.topic, sampled); !Damaged(err) {
			t.Errorf("sampled=%v: expected damage, found %v", sampled, err)
		}
	}

	var report tiering.ScrubReport
	if must(t, p.scrub(t.Context(), p.topic, true, true, &report)); report.Damaged != 1 {
		t.Errorf("expected a scrub to name the list, found %+v", report.Damage)
	}
}

func TestACheckFindsAManifestListThatWasStoredWithoutItsEnd(t *testing.T) {
	p := newUpserts(t)
	p.commitRecord("ann", "first")
	key := p.backup().ListKey()

	info, err := p.store.Head(t.Context(), key)
	must(t, err)
	short, err := p.get(t.Context(), key, info.Size-1)
	must(t, err)
	must(t, p.store.Put(t.Context(), key, bytes.NewReader(short), object.PutOptions{CRC32C: object.CRC32C(short)}))

	if err := p.Check(t.Context(), p.topic, true); !Damaged(err) {
		t.Errorf("expected damage, found %v", err)
	}
}

func TestWhichRecordsASnapshotNeedsOfItsTopic(t *testing.T) {
	for name, c := range map[string]struct {
		mode                         string
		logStart, cleanedTo, trimmed int64
		want                         error
	}{
		"an upsert table needs only the last value": {mode: settings.ModeUpsert, cleanedTo: 3},
		"a database's table needs each change":      {mode: settings.ModeDebezium, cleanedTo: 3, want: ErrNoSnapshot},
		"it needs those that retention has taken":   {logStart: 3, want: ErrNoSnapshot},
		"it needs none that were trimmed":           {logStart: 3, trimmed: 3},
	} {
		p := newChangelog(t)
		r := &rollback{
			w: p.writer, kind: kind{Mode: c.mode}, logStarts: []int64{c.logStart}, cleanedTo: []int64{c.cleanedTo},
			restores: []*Restored{{To: 1, Ends: []int64{4}}}, deletions: settings.Deletions{Before: map[int32]int64{0: c.trimmed}},
		}

		earlier := &past{}
		earlier.Start, earlier.Next = []int64{0}, []int64{1}
		if err := r.checkRowsReturn(p.topic, earlier, 1); !errors.Is(err, c.want) {
			t.Errorf("%s: expected %v, found %v", name, c.want, err)
		}
	}
}

// A partition's state is older than the checkpoint. The table's next snapshot has records that do not return, so it goes back one more.
func TestOnlyCommitsBeforeTheLastCompactionLetTombstonesGo(t *testing.T) {
	p := newUpserts(t)
	p.commitRecord("ann", "deleted")
	beforeCommit := p.clock.UnixMilli()

	p.clock = p.clock.Add(time.Second)
	p.log.put(0, p.clock.UnixMilli(), []byte("ann"), nil)
	p.commitRecord("bob", "does not return")
	afterCommit := p.clock.UnixMilli()

	planned := Restored{To: afterCommit, Ends: []int64{2}}
	for _, c := range []struct {
		cleanedBy map[int]int64
		want      error
	}{
		{map[int]int64{0: beforeCommit}, nil},
		{map[int]int64{0: afterCommit}, ErrDeletedKeys},
		{nil, ErrDeletedKeys},
	} {
		log := RestoredLog{Starts: []int64{1}, CleanedTo: []int64{2}, CleanedBy: c.cleanedBy}
		if err := p.CheckRollback(t.Context(), p.topic, planned, log); !errors.Is(err, c.want) {
			t.Errorf("with compaction until %v: expected %v, found %v", c.cleanedBy, c.want, err)
		}
	}
}
