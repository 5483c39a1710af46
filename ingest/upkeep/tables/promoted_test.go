package tables

import (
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

			// The table's own removals expire much sooner.
			p.commitRecord("bob", "expires")
			p.log.start[0] = 2
			p.live(12 * time.Hour)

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
