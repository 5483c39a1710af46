package tables

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"thermocline/metadata/settings"
)

func TestAPromotedTableKeepsTheCopysPast(t *testing.T) {
	p := newUpserts(t)
	p.commitRecord("ann", "good")
	beforeMistake := p.clock

	p.live(time.Minute)
	p.commitRecord("ann", "bad")

	p.keptUntil, p.keptFor = p.clock.Add(24*time.Hour), 24*time.Hour
	p.restoreTo(p.clock, 2, 2)
	p.live(8 * time.Hour)
	p.progress.reclaim = true
	p.live(4 * time.Hour)

	p.restoreTo(beforeMistake, 1, 1)
	if p.live(10 * time.Minute); p.values() != "good" {
		t.Errorf("expected the row from before the mistake, found %q", p.values())
	}
}

func TestAPromotedTableThatFollowsItsTopicKeepsTheCopysPast(t *testing.T) {
	for name, begin := range map[string]func(*testing.T) *people{"append": newChangelog, "upsert": newUpserts} {
		t.Run(name, func(t *testing.T) {
			p := begin(t)
			p.commitRecord("ann", "only in the table")
			p.log.start[0] = 1
			beforeMistake, config := p.clock, maps.Clone(p.topic.Config)

			delete(p.topic.Config, settings.TableMode)
			delete(p.topic.Config, settings.TableRetention)
			p.keptUntil, p.keptFor = p.clock.Add(24*time.Hour), 24*time.Hour
			p.restoreTo(p.clock, 1, 1)
			p.expectValues("after the promotion", "")

			p.restoreTo(p.clock, 1, 1)
			p.expectValues("after a restore to a later time", "")

			// The table's own removals expire much sooner.
			p.commitRecord("bob", "expires")
			p.log.start[0] = 2
			p.live(8 * time.Hour)
			p.progress.reclaim = true
			p.live(4 * time.Hour)

			p.topic.Config = config
			p.restoreTo(beforeMistake, 1, 1)
			p.expectValues("after the restore", "only in the table")
		})
	}
}

// The checkpoint has the setting that makes it outlive its topic, and the table has yet to see that.
func TestATableThatStillFollowsItsTopicKeepsItsRowsInARestore(t *testing.T) {
	p := newChangelog(t)
	p.commitRecord("ann", "removed")

	delete(p.topic.Config, settings.TableRetention)
	p.log.start[0] = 1
	p.commitRecord("bob", "trimmed")
	p.commitRecord("cy", "compacted")
	p.commitRecord("cy", "current")
	p.commitRecord("di", "lost")

	p.topic.Config[settings.TableRetention] = "-1"
	p.restore, p.progress = 1, progress{}
	p.log.batches[0], p.log.start[0], p.log.cleaned[0] = p.log.batches[0][3:4], 2, 4
	must(t, p.NoteRestore(t.Context(), p.topic, 1, Restored{At: p.clock.UnixMilli(), Ends: []int64{4}}))
	p.expectValues("after the restore", "compacted current")
}

// An incremental reader must not get the lost rows from its earlier snapshots.
func TestATableThatStillFollowsItsTopicHasNoAncestorsAfterARestore(t *testing.T) {
	p := newPeople(t, time.Hour)
	p.live(time.Minute)
	before, err := p.Load(t.Context(), p.topic)
	must(t, err)

	p.topic.Config[settings.TableRetention] = "-1"
	p.restoreTo(p.clock, 0, 0)
	p.live(commitEvery)

	after, err := p.Load(t.Context(), p.topic)
	if must(t, err); after.Snapshots[0].ID <= before.Current().ID || after.Snapshots[0].ParentID != 0 {
		t.Errorf("expected a first snapshot after %d, found %+v", before.Current().ID, after.Snapshots[0])
	}
}

func TestATableThatHasYetToSeeItsNewModeBeginsAnewInARestore(t *testing.T) {
	for name, c := range map[string]struct {
		before, after map[string]string
		want          string
	}{
		"to upsert":      {after: map[string]string{settings.TableMode: settings.ModeUpsert}, want: "current"},
		"to a changelog": {before: map[string]string{settings.TableMode: settings.ModeUpsert}, after: map[string]string{settings.TableRetention: "-1"}, want: "current replaced"},
	} {
		p := newPeople(t, time.Hour)
		*p.log = *newLog(1)
		maps.Copy(p.topic.Config, c.before)
		p.commitRecord("ann", "replaced")
		p.commitRecord("ann", "current")

		delete(p.topic.Config, settings.TableMode)
		maps.Copy(p.topic.Config, c.after)
		p.restoreTo(p.clock, 0, 2)
		p.expectValues(name, c.want)
	}
}

// The first restore leaves no word for a table that follows its topic, and gives an offset out again.
func TestATableThatStillFollowsItsTopicKeepsNoRowOfAnotherHistory(t *testing.T) {
	p := newPeople(t, time.Hour)
	*p.log = *newLog(1)
	p.commitRecord("ann", "lost")

	*p.log = *newLog(1)
	p.log.put(0, 0, []byte("bob"), []byte("new"))
	p.log.put(0, 0, []byte("cy"), []byte("newer"))
	p.log.cleaned[0] = 2

	p.topic.Config[settings.TableRetention] = "-1"
	p.restore, p.progress = 2, progress{}
	must(t, p.NoteRestore(t.Context(), p.topic, 2, Restored{From: 1, At: p.clock.UnixMilli(), Ends: []int64{2}}))
	p.expectValues("after both", "new newer")
}

// No broker has run between the two restores.
func TestTheEarlierOfTwoRestoresUndoesAChangedSetting(t *testing.T) {
	for _, withWord := range []bool{true, false} {
		p := newChangelog(t)
		p.commitRecord("ann", "only in the table")
		p.log.start[0] = 1
		beforeMistake := p.clock.UnixMilli()

		p.live(time.Minute)
		delete(p.topic.Config, settings.TableRetention)
		p.expectValues("after the mistake", "")

		p.topic.Config[settings.TableRetention] = "-1"
		p.restore, p.progress = 2, progress{}
		if withWord {
			must(t, p.NoteRestore(t.Context(), p.topic, 1, Restored{To: beforeMistake, At: beforeMistake, Ends: []int64{1}}))
			must(t, p.NoteRestore(t.Context(), p.topic, 2, Restored{From: 1, At: p.clock.UnixMilli(), Ends: []int64{1}}))
		}
		p.expectValues(fmt.Sprint("with word of the restores: ", withWord), "only in the table")
	}
}

// No restore needs its old files, since the topic has all of its rows.
func TestATableThatFollowsItsTopicErasesWithinTheRestoreWindow(t *testing.T) {
	for _, restore := range []uint64{0, 1} {
		p := newPeople(t, time.Hour)
		p.restoreWindow = 24 * time.Hour
		p.live(time.Minute)

		p.restore, p.progress = restore, progress{}
		p.compact()
		p.expectErased("private")
	}
}

// The copy has no version from the time in which the table followed its topic.
func TestARestoreInACopyBringsNoRowBackThatAFollowingTableHasRemoved(t *testing.T) {
	for want, isBefore := range map[string]bool{"kept": false, "kept trimmed": true} {
		p := newChangelog(t)
		p.commitRecord("ann", "trimmed")
		p.commitRecord("bob", "kept")
		earlier, at := p.backup(), p.clock

		p.live(time.Minute)
		delete(p.topic.Config, settings.TableRetention)
		p.log.start[0] = 1
		p.commitRecord("cy", "lost")
		if !isBefore {
			at = p.clock
		}

		p.live(time.Minute)
		p.topic.Config[settings.TableRetention] = "-1"
		p.commitRecord("di", "lost")
		p.becomeCopy(earlier, p.backup())

		p.restore, p.progress, p.log.batches[0] = 1, progress{}, p.log.batches[0][:2]
		must(t, p.NoteRestore(t.Context(), p.topic, 1, Restored{To: at.UnixMilli(), At: at.UnixMilli(), Ends: []int64{2}}))
		p.expectValues("after the restore", want)
	}
}
