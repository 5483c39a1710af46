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

func TestAPermanentDeletionIsNamedAfterTheSoftOneWasCopied(t *testing.T) {
	m := newMigration(t, nil)
	m.source.expect("POST /subjects/a/versions "+intSchema, "")
	m.source.expect("DELETE /subjects/a", "")
	m.expect(m.start(false), "")

	expectNamed := func(wanted bool) {
		t.Helper()
		m.said.Reset()
		m.expect(m.start(true), "")
		if said := m.said.String(); strings.Contains(said, "`thermocline schema delete 'a' --version 1 --permanent`") != wanted {
			t.Errorf("expected the command to be named: %t, found %q", wanted, said)
		}
	}
	expectNamed(false)

	m.source.expect("DELETE /subjects/a?permanent=true", "")
	expectNamed(true)

	m.target.expect("DELETE /subjects/a/versions/1?permanent=true", "")
	expectNamed(false)
}

func TestTheAdviceForAReadOnlySubjectWorks(t *testing.T) {
	m := newMigration(t, nil)
	m.source.expect("POST /subjects/a/versions "+intSchema, "")
	m.source.expect("POST /subjects/a/versions "+longSchema, "")
	m.source.expect(`PUT /mode/a {"mode":"READONLY"}`, "")
	m.expect(m.start(false), "")

	m.source.expect("DELETE /mode/a", "")
	m.source.purge("/subjects/a/versions/2")
	m.source.expect(`PUT /mode/a {"mode":"READONLY"}`, "")
	run := m.start(false)
	run.flags = " --registry='here'"
	m.expect(run, "`thermocline schema config 'a' --mode IMPORT --registry='here'` and `thermocline schema delete 'a' --version 2 --registry='here'`")

	m.target.expect(`PUT /mode/a?force=true {"mode":"IMPORT"}`, "")
	m.target.purge("/subjects/a/versions/2")
	m.expect(m.start(false), "")
	m.target.expect("GET /mode/a", "READONLY")
}

// The advice for a read-only subject may be followed while --cut-over --ask waits.
func TestACutOverComparesTheSettingsOnceMore(t *testing.T) {
	m := newMigration(t, nil)
	m.source.expect("POST /subjects/a/versions "+intSchema, "")
	m.source.expect(`PUT /mode/a {"mode":"READONLY"}`, "")
	s := m.start(false)
	m.expect(s, "")

	m.target.expect(`PUT /mode/a?force=true {"mode":"IMPORT"}`, "")
	m.expect(s, "")
	m.target.expect("GET /mode/a", "IMPORT") // Else the deletion would have to win a race.

	s.readAllAgain()
	m.expect(s, "")
	m.target.expect("GET /mode/a", "READONLY")
}

func TestTheAdviceAllowsForAModeThatTheSameRoundCopies(t *testing.T) {
	m := newMigration(t, nil)
	m.source.expect("POST /subjects/a/versions "+intSchema, "")
	m.source.expect("POST /subjects/a/versions "+longSchema, "")
	m.expect(m.start(false), "")

	m.source.purge("/subjects/a/versions/2")
	m.source.expect(`PUT /mode/a {"mode":"READONLY"}`, "")
	m.expect(m.start(false), "`thermocline schema config 'a' --mode IMPORT` and ")
	m.target.expect("GET /mode/a", "READONLY")
}

func TestAConflictIsNotBlamedOnAVersionThatRefersToIt(t *testing.T) {
	m := newMigration(t, nil)
	m.source.expect("POST /subjects/a/versions "+intSchema, "")
	m.expect(m.start(false), "")

	m.source.purge("/subjects/a")
	m.source.expect(`POST /subjects/a/versions {"schema":"{\"type\":\"fixed\",\"name\":\"A\",\"size\":1}"}`, "")
	m.source.expect(`POST /subjects/b/versions {"schema":"[\"null\",\"A\"]","references":[{"name":"A","subject":"a","version":1}]}`, "")
	m.expect(m.start(false), "version 1 of subject b: it refers to version 1 of subject a: the target has another schema there")
}

// A proxy that decodes %2F causes this for a subject with a slash.
func TestAListedSubjectWithoutARouteIsNotTakenForEmpty(t *testing.T) {
	m := newMigration(t, map[string]string{"/subjects/s/versions": `{"error_code":404,"message":"no such route"}`})
	m.source.expect("POST /subjects/s/versions "+intSchema, `"id"`)
	m.expect(m.start(false), "does not know the path of its versions")
}

func TestARunningMirrorNoticesADeletionInTheTarget(t *testing.T) {
	m := newMigration(t, nil)
	m.source.expect("POST /subjects/a/versions "+intSchema, "")
	running := m.start(false)
	m.expect(running, "")

	m.target.expect("DELETE /subjects/a/versions/1", "")
	m.expect(running, "in use in the source, and deleted in the target")

	m.target.expect("DELETE /subjects/a/versions/1?permanent=true", "")
	m.expect(running, "")
	m.target.expect("GET /subjects/a/versions", "[1]")
}
