package txn

import (
	"maps"
	"slices"
	"testing"

	"thermocline/ingest/journal"
)

func TestAccountsAreWrittenOnceAndExpireAtRest(t *testing.T) {
	s := accounts{byID: map[string]*account{}}
	s.calendar.Begin(1)
	for _, a := range []*account{{id: "ending", state: prepareCommit}, {id: "idle", state: empty}, {id: "open", state: ongoing}} {
		s.byID[a.id] = a
		s.store(1, a)
		s.store(2, a)
	}
	written := func() (records []journal.Record) {
		var j journal.Journal
		s.flush(&j)
		j.Finish()
		for _, w := range j.Writes() {
			records = append(records, w.Records...)
		}
		return records
	}
	if records := written(); len(records) != 3 {
		t.Errorf("expected a record for each account, found %d", len(records))
	}
	s.expire(1000, 100)
	if records := written(); len(records) != 1 || records[0].Value != nil {
		t.Errorf("expected one tombstone, found %v", records)
	}
	if left := slices.Sorted(maps.Keys(s.byID)); !slices.Equal(left, []string{"ending", "open"}) {
		t.Errorf("expected those with a transaction, found %v", left)
	}
}
