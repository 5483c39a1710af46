package tables

import (
	"context"
	"testing"
	"time"

	"thermocline/tiering"
	"thermocline/tiering/object"
)

// shortListing ends one listing after so many keys.
type shortListing struct {
	object.Store
	// left counts the listings down to that one.
	left, keys int
}

// List implements object.Store.
func (s *shortListing) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	if s.left--; s.left != 0 {
		return s.Store.List(ctx, prefix, after, fn)
	}

	shown := 0
	return s.Store.List(ctx, prefix, after, func(i object.Info) bool {
		shown++
		return shown <= s.keys && fn(i)
	})
}

// withEachShortListing gives a table rows that its topic no longer has. Then it has each listing of a step end too soon in turn.
func withEachShortListing(t *testing.T, step func(p *people)) {
	for _, keys := range []int{0, 1} {
		for at, reached := 1, true; reached; at++ {
			p := newUpserts(t)
			p.commitRecord("ann", "old")
			p.commitRecord("bob", "recent")

			store := &shortListing{Store: p.store, left: at, keys: keys}
			p.Store = store
			if step(p); t.Failed() {
				t.Fatalf("listing %d has ended after %d keys", at, keys)
			}
			reached = store.left <= 0
		}
	}
}

func TestAShortListingCostsNoRowsAtARestore(t *testing.T) {
	withEachShortListing(t, func(p *people) {
		p.restoreTo(p.clock, 2, 2)
		_, _ = p.maintain(p.Context(), p.topic, &p.progress) // The next try makes up for a failure.

		p.Store = p.store
		if p.live(time.Minute); p.values() != "old recent" {
			p.Errorf("expected both rows, found %q", p.values())
		}
	})
}

// The advice for a damaged table gives up rows.
func TestAShortListingMakesAScrubFindNoDamage(t *testing.T) {
	withEachShortListing(t, func(p *people) {
		var report tiering.ScrubReport
		err := p.scrub(p.Context(), p.topic, false, true, &report)

		p.Store = p.store
		if report.Damaged > 0 || p.values() != "old recent" {
			p.Errorf("expected a whole table, found %+v, %v and the rows %q", report, err, p.values())
		}
	})
}
