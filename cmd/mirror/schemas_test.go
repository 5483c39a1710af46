package mirror

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"thermocline/cmd/admin/gate"
	"thermocline/cmd/cli"
	"thermocline/cmd/registry"
	"thermocline/cmd/registry/client"
	"thermocline/metadata/schema"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/schemalog"
)

// testRegistry is a strict registry. Where canned has a path, it responds to a GET like another product.
type testRegistry struct {
	*client.Client
	t    *testing.T
	host string
}

func startRegistry(t *testing.T, canned map[string]string) testRegistry {
	log := schemalog.New(schemalog.Options{Store: memory.New(memory.Options{}), Cluster: "c", Logger: slog.New(slog.DiscardHandler)})
	go log.Run(t.Context())
	api := registry.New(gate.New(func() *gate.Rules { return &gate.Rules{} }), func() *schemalog.Log { return log })

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response, ok := canned[r.URL.Path]
		if !ok || r.Method != http.MethodGet {
			api.ServeHTTP(w, r)
			return
		}
		if strings.Contains(response, "error_code") {
			w.WriteHeader(http.StatusForbidden)
		}
		_, _ = fmt.Fprint(w, response)
	}))
	t.Cleanup(server.Close)

	c, err := (&client.Address{URLs: server.URL}).Open(&cli.Cluster{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return testRegistry{c, t, server.Listener.Addr().String()}
}

// expect sends "METHOD PATH [BODY]". The response, or else the code of the refusal, must contain want.
func (r testRegistry) expect(request, want string) {
	r.t.Helper()
	method, rest, _ := strings.Cut(request, " ")
	path, text, hasBody := strings.Cut(rest, " ")
	var body any
	if hasBody {
		body = json.RawMessage(text)
	}

	var response json.RawMessage
	err := r.Do(r.t.Context(), method, path, body, &response)
	got := string(response)
	if err != nil {
		got = fmt.Sprint(schema.CodeOf(err))
	}
	if !strings.Contains(got, want) || err != nil && want == "" {
		r.t.Errorf("%s: expected %q, found %s, %v", request, want, got, err)
	}
}

// migration is the part of a mirror that copies schemas.
type migration struct {
	source, target testRegistry
	said           strings.Builder
	subjects       subjectChoice
}

func newMigration(t *testing.T, canned map[string]string) *migration {
	m := &migration{source: startRegistry(t, canned), target: startRegistry(t, nil)}
	if err := m.subjects.only.Set(".*"); err != nil {
		t.Fatal(err)
	}
	return m
}

func (m *migration) start(verify bool) *schemas {
	return newSchemas(m.source.Client, m.target.Client, m.subjects, &voice{out: &m.said, held: map[string]time.Time{}}, verify)
}

// expect makes one round. Its error must contain want.
func (m *migration) expect(s *schemas, want string) {
	t := m.source.t
	t.Helper()
	err := s.copy(t.Context(), false)
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("expected the error %q, found %v", want, err)
	}
}

const (
	intSchema  = `{"schema":"\"int\""}`
	longSchema = `{"schema":"\"long\""}`
)

func TestAnIDThatTheSourceHasDeletedIsNotGivenOutAgain(t *testing.T) {
	m := newMigration(t, nil)
	m.source.expect("POST /subjects/kept/versions "+intSchema, `"id":1,`)
	m.source.expect("POST /subjects/gone/versions "+longSchema, `"id":2,`)
	m.source.expect("DELETE /subjects/gone", "")
	m.source.expect("DELETE /subjects/gone?permanent=true", "")

	s := m.start(false)
	m.expect(s, "")
	if err := s.release(t.Context(), true); err != nil {
		t.Fatal(err)
	}

	m.target.expect(`POST /subjects/new/versions {"schema":"\"string\""}`, `"version":1`)
	m.target.expect("GET /schemas/ids/2", "40403")
}

func TestSettingsOfSubjectsAreCopied(t *testing.T) {
	m := newMigration(t, nil)
	for _, subject := range []string{"a", "b", "c"} {
		m.source.expect("POST /subjects/"+subject+"/versions "+intSchema, "")
	}
	m.expect(m.start(false), "")

	s := m.start(false)
	for _, step := range []struct{ change, check, want string }{
		{`PUT /config/a {"normalize":true}`, "GET /config/a", `"normalize":true`},
		{`PUT /config {"normalize":true}`, "GET /config", `"normalize":true`},
		{`PUT /config/b {"compatibility":"NONE","normalize":false}`, "GET /config/b", `"NONE","normalize":false`},
		{`PUT /mode/a {"mode":"READONLY"}`, "GET /mode/a", "READONLY"},
		{`PUT /mode/c {"mode":"READONLY"}`, "GET /mode/c", "READONLY"},
		{"DELETE /mode/c", "GET /mode/c", "40409"},
		{"DELETE /config/b", "GET /config/b", "40408"},
		{`PUT /config {"normalize":false}`, "GET /config", `"normalize":false`},
	} {
		m.source.expect(step.change, "")
		m.expect(m.start(true), "not copied yet")
		m.expect(s, "")
		m.expect(m.start(true), "")
		m.target.expect(step.check, step.want)
	}

	// The source opens a subject for some changes, and closes it again between two rounds.
	m.source.expect(`PUT /mode/a {"mode":"READWRITE"}`, "")
	m.source.expect("POST /subjects/a/versions "+longSchema, "")
	m.source.expect(`PUT /mode/a {"mode":"READONLY"}`, "")
	m.expect(s, "")
	m.target.expect("GET /subjects/a/versions", "[1,2]")
	m.target.expect("GET /mode/a", "READONLY")
}

func TestSettingsThatCannotBeCopiedAreNamed(t *testing.T) {
	m := newMigration(t, map[string]string{
		"/config/a": `{"normalize":true,"compatibilityGroup":"major","validateFields":false}`,
		"/mode":     `{"mode":"READONLY"}`,
		"/mode/a":   `{"mode":"READONLY"}`,
		"/mode/b":   `{"error_code":40301,"message":"denied"}`,
	})
	m.source.expect("POST /subjects/a/versions "+intSchema, "")
	m.source.expect("POST /subjects/b/versions "+intSchema, "")

	m.expect(m.start(false), "")
	m.expect(m.start(true), "")
	m.target.expect("GET /config/a", `"normalize":true`)
	m.target.expect("GET /mode/a", "40409")
	for _, want := range []string{"the settings compatibilityGroup of subject a", "the mode READONLY of the source's registry", "does not show them: denied"} {
		if !strings.Contains(m.said.String(), want) {
			t.Errorf("expected %q, found %q", want, m.said.String())
		}
	}
}

func TestSubjectsCanBeLeftOut(t *testing.T) {
	m := newMigration(t, map[string]string{
		"/subjects/lax/versions/1":    `{"id":1,"schemaType":"JSON","schema":"{\"examples\":\"x\"}"}`,
		"/subjects/remote/versions/1": `{"id":2,"schemaType":"JSON","schema":"{\"$ref\":\"urn:elsewhere\"}"}`,
	})
	m.source.expect("POST /subjects/lax/versions "+intSchema, "")
	m.source.expect("POST /subjects/remote/versions "+longSchema, "")
	m.expect(m.start(false), "--exclude-subjects")

	if err := m.subjects.exclude.Set("rem.*"); err != nil {
		t.Fatal(err)
	}
	m.expect(m.start(false), "")
	m.expect(m.start(true), "")
	m.target.expect("GET /subjects", `["lax"]`)
	if want := "1 subject left out"; !strings.Contains(m.said.String(), want) {
		t.Errorf("expected %q, found %q", want, m.said.String())
	}

	m.source.expect(`POST /subjects/outer/versions {"schema":"\"bytes\"","references":[{"name":"r","subject":"remote","version":1}]}`, "")
	m.expect(m.start(false), "it refers to the subject remote, which is left out")
}

func (r testRegistry) purge(path string) {
	r.t.Helper()
	r.expect("DELETE "+path, "")
	r.expect("DELETE "+path+"?permanent=true", "")
}

func TestWhatTheSourceHasDeletedPermanentlyIsNamed(t *testing.T) {
	m := newMigration(t, nil)
	m.source.expect("POST /subjects/a/versions "+intSchema, "")
	m.source.expect("POST /subjects/a/versions "+longSchema, "")
	running := m.start(false)
	m.expect(running, "")

	m.source.purge("/subjects/a/versions/2")
	m.expect(running, "version 2 of subject a: only the target has it")
	m.expect(m.start(true), "`thermocline schema delete 'a' --version 2`")

	m.target.purge("/subjects/a/versions/2")
	m.expect(running, "")

	m.source.purge("/subjects/a")
	m.expect(m.start(true), "")
	if want := "only the target has subject a"; !strings.Contains(m.said.String(), want) {
		t.Errorf("expected %q, found %q", want, m.said.String())
	}
}

func TestAVersionThatTheSourceHasReplacedIsNamed(t *testing.T) {
	m := newMigration(t, nil)
	register := func(text string) {
		m.source.expect("POST /subjects/a/versions "+text, `"version":1`)
		m.source.expect(`PUT /config/a {"compatibility":"NONE"}`, "")
	}
	register(intSchema)
	running := m.start(false)
	m.expect(running, "")

	m.source.purge("/subjects/a")
	register(longSchema)
	m.expect(running, "--version 1` here, and then again with --permanent")

	m.target.purge("/subjects/a/versions/1")
	m.expect(running, "")
	m.target.expect("GET /schemas/ids/2", "long")
	m.target.expect("GET /config/a", "NONE")

	// The same schema comes back with its id, after its soft deletion was copied.
	m.source.expect("DELETE /subjects/a", "")
	m.expect(running, "")
	m.source.expect("DELETE /subjects/a?permanent=true", "")
	register(longSchema)
	m.expect(running, "--version 1 --permanent`")
	m.expect(m.start(true), "in use in the source, and deleted in the target")

	m.target.expect("DELETE /subjects/a/versions/1?permanent=true", "")
	m.expect(running, "")
	m.target.expect("GET /subjects/a/versions", "[1]")
}

func TestTheLastSurveyFindsAVersionThatWasReplacedBelowTheSameOne(t *testing.T) {
	m := newMigration(t, nil)
	register := func(first string) {
		for _, name := range []string{first, "double"} {
			m.source.expect(fmt.Sprintf(`POST /subjects/orders/versions {"schema":"\"%s\""}`, name), "id")
		}
	}

	register("int")
	s := m.start(false)
	m.expect(s, "")

	m.source.expect("DELETE /subjects/orders", "")
	m.source.expect("DELETE /subjects/orders?permanent=true", "")
	register("long")

	// --accept-loss says nothing of schemas.
	moving := newSweep(t, startBroker(t), startBroker(t), "", 0).mirror(".*")
	moving.schemas, moving.acceptLoss = s, true
	if _, err := (cuttingOver{moving}).awaitQuiet(t.Context(), 0); !strings.Contains(fmt.Sprint(err), "the target has another schema there") {
		t.Errorf("expected a refusal, found %v", err)
	}
}

// The records of a softly deleted version are still decoded by its id.
func TestADeletedVersionIsLeftOutOnlyIfTheSourceCannotReadItEither(t *testing.T) {
	const referring = `{"id":1,"schema":"\"int\"","references":[{"name":"r","subject":"%s","version":1}]}`

	for name, c := range map[string]struct{ version, want string }{
		"unreadable here":          {`{"id":1,"schemaType":"JSON","schema":"{\"$ref\":\"urn:elsewhere\"}"}`, "delete it permanently in the source"},
		"its reference is omitted": {fmt.Sprintf(referring, "omitted"), "it refers to the subject omitted, which is left out"},
		"its reference is gone":    {fmt.Sprintf(referring, "gone"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMigration(t, map[string]string{"/subjects/old/versions/1": c.version})
			must(t, m.subjects.exclude.Set("omitted"))
			m.source.expect("POST /subjects/old/versions "+intSchema, "")
			m.source.expect("POST /subjects/omitted/versions "+longSchema, "")
			m.source.expect("DELETE /subjects/old", "")

			m.expect(m.start(false), c.want)
			if c.want == "" {
				m.expect(m.start(true), "")
			}
		})
	}
}

// Each context counts its ids from 1, so the target would respond with a schema of the default one.
func TestASubjectOfAnotherContextMustBeLeftOut(t *testing.T) {
	m := newMigration(t, map[string]string{"/subjects": `[":.prod:a","a"]`})
	m.source.expect("POST /subjects/a/versions "+intSchema, `"id":1,`)

	m.expect(m.start(false), "--exclude-subjects")
	m.target.expect("GET /subjects", `["a"]`)
	m.expect(m.start(true), "--exclude-subjects")

	must(t, m.subjects.exclude.Set(`:\..*`))
	m.expect(m.start(false), "")
	m.expect(m.start(true), "")
}

func TestTheAdviceForADeletedVersionThatIsReferredToWorks(t *testing.T) {
	m := newMigration(t, map[string]string{
		"/subjects/outer/versions/1": `{"id":2,"schema":"\"long\"","references":[{"name":"r","subject":"inner","version":1}]}`,
	})
	m.source.expect("POST /subjects/inner/versions "+intSchema, `"id":1,`)
	m.source.expect("POST /subjects/outer/versions "+longSchema, `"id":2,`)
	m.source.expect("DELETE /subjects/inner", "")
	m.expect(m.start(false), "name its subject in --exclude-subjects")

	must(t, m.subjects.exclude.Set("inner"))
	m.expect(m.start(false), "")
	m.expect(m.start(true), "")
	m.target.expect("GET /schemas/ids/2", "inner")
}

func TestAVersionInUseIsNotLeftOutIfItsReferenceIsGone(t *testing.T) {
	m := newMigration(t, map[string]string{
		"/subjects/used/versions/1": `{"id":1,"schema":"\"int\"","references":[{"name":"r","subject":"gone","version":1}]}`,
	})
	m.source.expect("POST /subjects/used/versions "+intSchema, "")

	m.expect(m.start(false), "version 1 of subject used")
	m.expect(m.start(true), "version 1 of subject used")
}
