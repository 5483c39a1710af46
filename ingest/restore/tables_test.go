package restore

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/metadata/settings"
)

func TestATableGoesBackToWhereATransactionIsUndone(t *testing.T) {
	f := newFormer(t)
	f.write(f.topic("kept", 1), 0, 5)
	f.upload(1, true, false)
	f.upload(2, true, false)
	f.cut()

	p := looked(t, f.store, time.Time{})
	topic := p.Topics[0]
	topic.Config = map[string]string{settings.TableValues: "text", settings.TableRetention: "-1"}
	p.undone[partition.Key{Topic: topic.ID, Partition: 1}] = 2

	if found, want := tableEnds(p)[topic], []int64{5, 2}; !slices.Equal(found, want) {
		t.Errorf("expected the table to keep its rows up to %v, found %v", want, found)
	}
}

func TestATableGoesBackOnlyForTheTransactionsThatThisRestoreAborts(t *testing.T) {
	j := newJobs(t, 1)
	j.step(1)
	j.seal(1)
	j.seal(2)
	j.cut()

	p := looked(t, j.store, time.Time{})
	topic := p.Topics[slices.IndexFunc(p.Topics, func(t *metadata.Topic) bool { return t.ID == j.topic.ID })]
	topic.Config = map[string]string{settings.TableValues: "text", settings.TableRetention: "-1"}
	if found := tableEnds(p)[topic]; !slices.Equal(found, []int64{0, 0}) {
		t.Errorf("expected the table to keep no row of the open transaction, found the ends %v", found)
	}

	for _, s := range p.Shards {
		_, err := s.State.Revive(nil, partition.Beginning{Index: s.at.Index + 1000, Term: s.at.Term + 1})
		j.must(err)
	}
	if found := tableEnds(p)[topic]; slices.Max(found) != 1 {
		t.Errorf("expected the next restore to pass the aborted transaction, found the ends %v", found)
	}
}

func TestAPartitionWasLastCompactedByTheTimeOfItsOwnShard(t *testing.T) {
	f := newFormer(t)
	f.write(f.topic("kept", 1), 0, 5)
	f.upload(1, true, false)
	f.upload(2, true, false)
	f.cut()

	// The second shard's state does not tell its time.
	p := looked(t, f.store, time.Time{})
	p.Shards[0].lastEntry, p.Shards[1].lastEntry = 5000, 0

	found, want := restoredLog(p, p.Topics[0]).CleanedBy, map[int]int64{0: 5000 + clocksDifferMilli}
	if !maps.Equal(found, want) {
		t.Errorf("expected %v, found %v", want, found)
	}
}

func TestRowsThatCannotBeTakenBackAreNamed(t *testing.T) {
	f := newFormer(t)
	kept := f.topic("kept", 1)
	f.write(kept, 0, 5)
	f.upload(1, true, false)
	f.upload(2, true, false)
	key := partition.Key{Topic: kept.ID, Partition: 1}
	f.do(2, &partition.DeleteRecords{Key: key, Offset: 4})
	f.cut()

	p := looked(t, f.store, time.Time{})
	p.Topics[0].Config = map[string]string{settings.TableValues: "text", settings.TableRetention: "-1"}
	p.undone[key] = 2

	var said string
	warnOfUndoneRows(p, &Options{Say: func(format string, args ...any) { said += fmt.Sprintf(format, args...) }})
	if !strings.Contains(said, "in partition 1 from offset 2 to 3") {
		t.Errorf("expected a warning, found %q", said)
	}
}

// A Debezium table warns after such a restore, and must not after a planned promotion.
func TestARestoreTellsATableWhetherRecordsMayBeLost(t *testing.T) {
	f := newFormer(t)
	f.cut()

	p := looked(t, f.store, time.Time{})
	topic := &metadata.Topic{Config: map[string]string{settings.TableValues: "schema", settings.TableMode: settings.ModeDebezium}}
	p.Topics = append(p.Topics, topic)

	for _, unplanned := range []bool{true, false} {
		notes, err := tableNotes(p, &Options{}, nil)
		if err != nil || len(notes) != 1 || notes[topic].Unplanned != unplanned {
			t.Errorf("expected unplanned to be %t, found %+v, %v", unplanned, notes, err)
		}
		p.notClosed = nil
	}
}

// A table goes by it to tell a setting that the restore undoes from one that it keeps.
func TestARestoreTellsATableTheTimeOfItsCheckpoint(t *testing.T) {
	f := newFormer(t)
	f.cut()

	p := looked(t, f.store, time.Time{})
	topic := &metadata.Topic{Config: map[string]string{settings.TableValues: "text", settings.TableRetention: "-1"}}
	p.Topics, p.Cut.UnixMilli = append(p.Topics, topic), 5000

	if notes, err := tableNotes(p, &Options{}, nil); err != nil || notes[topic].At != 5000 {
		t.Errorf("expected the time 5000, found %+v, %v", notes, err)
	}
}
