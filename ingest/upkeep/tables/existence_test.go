package tables

import (
	"testing"

	"thermocline/tiering"
)

func TestALostTableIsDamagedUntilItIsRemoved(t *testing.T) {
	removals := map[string]func(p *people) error{
		"switched off":         func(p *people) error { return p.drop(p.Context(), p.Prefix(p.topic)) },
		"its topic is deleted": func(p *people) error { return p.removeOrphaned(p.Context(), p.Prefix(p.topic)) },
	}

	for name, remove := range removals {
		t.Run(name, func(t *testing.T) {
			p := newUpserts(t)
			p.commitRecord("ann", "1")
			_, err := p.deleteWhere(t.Context(), p.Prefix(p.topic), func(string) bool { return true })
			must(t, err)

			var report tiering.ScrubReport
			must(t, p.scrub(t.Context(), p.topic, true, false, &report))
			if report.Damaged != 1 {
				t.Errorf("expected a scrub to miss the table, found %+v", report)
			}

			must(t, remove(p))
			if keys := p.store.Keys(); len(keys) > 0 {
				t.Errorf("expected an empty store, found %v", keys)
			}
		})
	}
}

func TestATableThatBeginsAnewIsRecordedAgain(t *testing.T) {
	p := newUpserts(t)
	for range 2 {
		p.commitRecord("ann", "1")
		_, err := p.store.Head(t.Context(), existenceKey(p.Bucket, p.Prefix(p.topic)))
		must(t, err)

		_, err = p.deleteWhere(t.Context(), "", func(string) bool { return true })
		must(t, err)
	}
}
