package mirror

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"thermocline/cmd/cli"
	"thermocline/cmd/registry/client"
)

func TestASubjectThatTheSourceDoesNotListIsFoundByItsID(t *testing.T) {
	for listed, hidden := range map[string]string{`["a"]`: "b", `["b"]`: "a"} {
		m := newMigration(t, map[string]string{"/subjects": listed})
		m.source.expect("POST /subjects/a/versions "+intSchema, "")
		m.source.expect("POST /subjects/b/versions "+longSchema, "")

		m.expect(m.start(false), `has more, such as "`+hidden+`"`)
		m.expect(m.start(true), `has more, such as "`+hidden+`"`)

		must(t, m.subjects.exclude.Set(hidden))
		m.expect(m.start(true), "")
	}
}

func TestASourceThatHangsUpDoesNotPassForOneWithoutFurtherSubjects(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer server.Close()

	// The client's pauses between its attempts take no time here.
	synctest.Test(t, func(t *testing.T) {
		source, err := (&client.Address{URLs: server.URL}).Open(&cli.Cluster{})
		must(t, err)
		defer source.Close()

		if err := (&schemas{source: source}).checkUnlisted(t.Context()); !errors.Is(err, client.ErrNoResponse) {
			t.Errorf("expected no response, found %v", err)
		}
	})
}

// Apicurio says NONE for a subject without a rule, and applies the global one.
func TestApicuriosLevelNoneIsNotCopied(t *testing.T) {
	for _, isApicurio := range []bool{true, false} {
		m := newMigration(t, map[string]string{"/config/a": `{"compatibilityLevel":"NONE"}`})
		m.source.expect("POST /subjects/a/versions "+intSchema, "")

		s := m.start(false)
		s.isApicurio = isApicurio
		m.expect(s, "")

		want := map[bool]string{true: "BACKWARD", false: "NONE"}[isApicurio]
		m.target.expect("GET /config/a?defaultToGlobal=true", want)
		if strings.Contains(m.said.String(), "Apicurio") != isApicurio {
			t.Errorf("expected a note only for Apicurio, found %q", &m.said)
		}
	}
}

func TestAProxysPageDoesNotShowThatAnIDIsUnused(t *testing.T) {
	m := newMigration(t, nil)
	m.source.Client = m.source.failingFor("/schemas/ids/", "<html>unavailable</html>", http.StatusServiceUnavailable)
	m.expect(m.start(true), "503 Service Unavailable")

	m.source.Client = m.source.failingFor("/schemas/ids/", "<html>forbidden</html>", http.StatusForbidden)
	if m.expect(m.start(true), ""); !strings.Contains(m.said.String(), "its list of subjects was not checked") {
		t.Errorf("expected a warning, found %q", &m.said)
	}
}
