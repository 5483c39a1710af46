package tables

import (
	"testing"
	"time"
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
