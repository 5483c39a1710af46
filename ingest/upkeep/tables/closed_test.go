package tables

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/metadata/settings"
	"thermocline/tiering"
)

func TestAReplacedSiteKeepsItsTablesRowsAndFiles(t *testing.T) {
	p := newUpserts(t)
	p.topic.Config[settings.TableRetention] = fmt.Sprint(time.Hour.Milliseconds())
	p.commitRecord("ann", "deleted")
	p.commitRecord("bob", "former")
	p.commitRecord("bob", "stored")

	closed := true
	p.closed = func() bool { return closed }
	before := p.store.Keys()

	p.deleteRecords(1)
	for range versionsKept { // So a sweep would delete the first ones.
		p.commitRecord("eve", "uploaded")
	}
	p.live(3 * time.Hour)
	must(t, p.scrub(t.Context(), p.topic, false, false, &tiering.ScrubReport{}))

	p.expectValues("at a closed site", "stored uploaded")
	after := p.store.Keys()
	if gone := slices.DeleteFunc(before, func(key string) bool { return slices.Contains(after, key) }); len(gone) > 0 {
		t.Errorf("a closed site has deleted %v", gone)
	}

	closed = false
	p.expectValues("once the promotion is cancelled", "")
	if p.live(3 * time.Hour); p.stored("stored") || p.stored("deleted") {
		t.Errorf("the bucket still has removed rows: %v", p.store.Keys())
	}
}

func TestAReplacedSiteDoesNotSayThatAllIsErased(t *testing.T) {
	p := newPeople(t, time.Hour)
	p.live(time.Minute)
	p.closed = func() bool { return true }

	p.compact()
	p.live(2 * time.Hour)
	if counts, _ := p.said(); !counts || !p.inBucket() {
		t.Errorf("the metric counts the table: %v; the bucket has the value: %v", counts, p.inBucket())
	}

	p.closed = nil
	p.live(2 * time.Hour)
	if counts, _ := p.said(); counts || p.inBucket() {
		t.Errorf("after a cancellation the metric counts the table: %v; the bucket has the value: %v", counts, p.inBucket())
	}
}

func TestAReplacedSiteRemovesNoTable(t *testing.T) {
	p := newPeople(t, 24*time.Hour)
	all := p.maintained()
	p.maintainDue(all)
	all.writer.closed = func() bool { return true }

	if err := all.remove(t.Context(), p.Prefix(p.topic), nil); !errors.Is(err, errKept) {
		t.Fatalf("expected the table to stay, found %v", err)
	}
	if err := all.Reclaim(t.Context(), 1); err == nil || !strings.Contains(err.Error(), "second site") {
		t.Errorf("expected a refusal that names the second site, found %v", err)
	}
}
