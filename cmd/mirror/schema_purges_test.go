package mirror

import (
	"strings"
	"testing"
)

func TestAnExcludedSubjectDoesNotPassForDeletedInTheSource(t *testing.T) {
	m := newMigration(t, nil)
	m.source.expect("POST /subjects/own/versions "+intSchema, "")
	m.target.expect("POST /subjects/own/versions "+intSchema, "")

	if err := m.subjects.exclude.Set("own"); err != nil {
		t.Fatal(err)
	}
	m.expect(m.start(false), "")

	if said := m.said.String(); strings.Contains(said, "schema delete") {
		t.Errorf("expected no advice to delete it, found %q", said)
	}
}
