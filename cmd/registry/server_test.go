package registry

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"thermocline/cmd/admin/gate"
	"thermocline/ingest/acl"
	"thermocline/ingest/audit"
	"thermocline/ingest/wire"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/schemalog"
)

var quiet = slog.New(slog.DiscardHandler)

// serve runs a registry of its own until the test ends.
func serve(t *testing.T, rules *gate.Rules) *httptest.Server { return serveWith(t, rules, Options{}) }

func serveWith(t *testing.T, rules *gate.Rules, o Options) *httptest.Server {
	log := schemalog.New(schemalog.Options{Store: memory.New(memory.Options{}), Cluster: "c", Logger: quiet})
	go log.Run(t.Context())
	s := httptest.NewServer(NewWithOptions(gate.New(func() *gate.Rules { return rules }), func() *schemalog.Log { return log }, func() Options { return o }))
	t.Cleanup(s.Close)
	return s
}

func quote(text string) string { return fmt.Sprintf(`"schema":%q`, text) }

// bodies stand for their names in scripts.
var bodies = strings.NewReplacer(
	"$one", quote(`{"type":"record","name":"n.R","fields":[{"name":"a","type":"int"}]}`),
	"$same", quote(`{"fields": [{"type": {"type":"int"}, "name": "a"}], "namespace": "n", "name": "R", "type": "record"}`),
	"$two", quote(`{"type":"record","name":"n.R","fields":[{"name":"a","type":"int"},{"name":"b","type":"int","default":0}]}`),
	"$three", quote(`{"type":"record","name":"n.R","fields":[{"name":"b","type":"int"}]}`),
	"$sloppy", quote(`{"type":"record","name":"S","fields":[{"name":"a-b","type":"int","default":null}]}`),
	"$outer", quote(`{"type":"array","items":"n.R"}`)+`,"references":[{"name":"n.R","subject":"in/ner","version":1}]`,
	"$proto", quote(`syntax = "proto3"; /* why */ message M { int32 b = 2; int32 a = 1; }`)+`,"schemaType":"PROTOBUF"`,
	"$map", quote(`syntax = "proto3"; message M { map<string, M> by_name = 1 [deprecated = true]; }`)+`,"schemaType":"PROTOBUF"`,
	"$entries", quote(`syntax = "proto3"; message M { repeated .M.ByNameEntry by_name = 1 [deprecated = true];
		message ByNameEntry { option map_entry = true; string key = 1; M value = 2; } }`)+`,"schemaType":"PROTOBUF"`,
	"$sorted", quote(`syntax = "proto3"; message M { int32 a = 1; int32 b = 2; }`)+`,"schemaType":"PROTOBUF"`,
)

// play sends each line's request, "[USER] METHOD PATH [BODY]". What follows " => " is the status, and
// parts of the response.
func play(t *testing.T, s *httptest.Server, script string) (last []byte) {
	t.Helper()
	for line := range strings.Lines(strings.TrimSpace(script)) {
		request, want, _ := strings.Cut(strings.TrimSpace(line), " => ")
		words, user := strings.Fields(request), ""
		if words[0] != strings.ToUpper(words[0]) {
			user, words = words[0], words[1:]
		}
		r, _ := http.NewRequestWithContext(t.Context(), words[0], s.URL+words[1], strings.NewReader(bodies.Replace(strings.Join(words[2:], " "))))
		if user != "" {
			r.SetBasicAuth(user, "password")
		}
		response, err := s.Client().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		last, _ = io.ReadAll(response.Body)
		_ = response.Body.Close()
		got := fmt.Sprint(response.StatusCode, " ", string(last))
		for i, part := range strings.Fields(want) {
			if !strings.Contains(got, part) || i == 0 && !strings.HasPrefix(got, part) {
				t.Errorf("%s\nexpected %s\nfound    %s", request, want, got)
				break
			}
		}
	}
	return last
}

func TestAnIDOfAnotherContextIsNotFound(t *testing.T) {
	play(t, serve(t, &gate.Rules{}), `
		POST /subjects/t-value/versions {$one} => 200 "id":1,
		GET /schemas/ids/1?subject=u-value => 200
		GET /schemas/ids/1?subject=:.: => 200
		GET /schemas/ids/1?subject=:.:t-value => 200
		GET /schemas/ids/1?subject=:*: => 200
		GET /schemas/ids/1?subject=:.shop:t-value => 404 40403 context
		GET /schemas/ids/1/schema?subject=:.shop => 404 40403 context
		GET /schemas/ids/1/versions?subject=:.shop: => 404 40403 context`)
}

func TestSubjectsAndLevels(t *testing.T) {
	play(t, serve(t, &gate.Rules{}), `
		GET /subjects => 200 []
		GET /associations/resources/-/t => 404
		POST /subjects/t-value {$one} => 404 40401
		POST /subjects/t-value/versions?normalize=False {$one} => 200 "id":1, "version":1
		POST /subjects/t-value/versions {$same} => 200 "id":1, "version":1
		POST /subjects/u-value/versions {$one} => 200 "id":1,
		POST /subjects/t-value {$two} => 404 40403
		POST /subjects/t-value/versions {$three} => 409 "error_code":409 b: BACKWARD
		POST /compatibility/subjects/t-value/versions/latest?verbose=true {$three} => 200 false b:
		POST /subjects/t-value/versions {$two} => 200 "id":2, "version":2
		POST /compatibility/subjects/t-value/versions {$three} => 200 true
		GET /config/t-value => 404 40408
		GET /config/t-value?defaultToGlobal=true => 200 {"compatibilityLevel":"BACKWARD"}
		PUT /config/ {"compatibility":"backward_transitive"} => 200
		POST /compatibility/subjects/t-value/versions {$three} => 200 false
		POST /compatibility/subjects/t-value/versions/2 {$three} => 200 true
		PUT /config/t-value {"compatibility":"FORWARD"} => 200 {"compatibility":"FORWARD"}
		POST /subjects/t-value/versions {$three} => 409 a: FORWARD
		DELETE /config/t-value => 200 FORWARD
		PUT /config/v {"compatibilityLevel":"NONE","compatibility":"FULL","alias":null} => 200
		GET /config/v => 200 FULL
		PUT /config {"compatibility":"SIDEWAYS"} => 422 42203
		PUT /config {"compatibility":"FULL","defaultRuleSet":{}} => 422 defaultRuleSet
		GET /subjects/t-value/versions => 200 [1,2]
		GET /subjects/t-value/versions/latest => 200 "version":2,
		GET /subjects/t-value/versions/1/schema => 200 {"type":"record"
		GET /subjects/t-value/versions/3 => 404 40402
		GET /subjects/t-value/versions/0 => 422 42202
		GET /schemas/ids/1/subjects => 200 ["t-value","u-value"]
		GET /schemas/ids/3 => 404 40403
		GET /schemas?latestOnly=true&limit=1 => 200 [{"subject":"t-value","version":2,
		GET /subjects?subjectPrefix=u => 200 ["u-value"]
		POST /subjects/x/versions {$sloppy} => 422 42201
		POST /subjects/x/versions {"schema":{"type":"int"}} => 400 schema: string
		POST /subjects/:.other:x/versions {$one} => 422 42208
		POST /subjects/m/versions {$one,"metadata":{"properties":{"k":"v"}}} => 200 "id":3,
		POST /subjects/m {$one} => 200 "id":3,
		POST /subjects/m/versions {$two} => 200 "id":4, "k":"v"
		GET /subjects/m/metadata?key=k&value=v => 200 "id":4,
		DELETE /subjects/t-value?permanent=yes => 400`)
}

func TestLaxRegistry(t *testing.T) {
	body := "{" + quote(`{"type":"record","name":"R","fields":[{"name":"a","type":"string","default":null}]}`) + "}"
	play(t, serve(t, &gate.Rules{}), `
		POST /compatibility/subjects/s/versions `+body+` => 422 42201
		POST /subjects/s/versions `+body+` => 422 42201`)
	play(t, serveWith(t, &gate.Rules{}, Options{Lax: true}), `
		POST /compatibility/subjects/s/versions `+body+` => 200 true
		POST /subjects/s/versions `+body+` => 200 "id":1,
		POST /subjects/x/versions {$sloppy} => 422 42201 a-b`)
}

func TestDeletion(t *testing.T) {
	play(t, serve(t, &gate.Rules{}), `
		POST /subjects/outer/versions {$outer} => 422 42201 in/ner
		POST /subjects/in%2Fner/versions {$one} => 200 "id":1,
		POST /subjects/outer/versions {$outer} => 200 "id":2,
		GET /subjects/in%2Fner/versions/1/referencedby => 200 [2]
		DELETE /subjects/in%2Fner => 422 42206
		DELETE /subjects/outer/versions/1?permanent=true => 404 40407
		DELETE /subjects/outer?permanent=true => 404 40405
		DELETE /subjects/outer/versions/latest => 200 1
		DELETE /subjects/outer/versions/1 => 404 40406
		DELETE /subjects/outer => 404 40404
		GET /subjects => 200 ["in/ner"]
		GET /subjects?deletedOnly=true => 200 ["outer"]
		GET /subjects/outer/versions/1?deleted=true => 200 "deleted":true
		GET /schemas/ids/2 => 200 "references"
		DELETE /subjects/in%2Fner => 200 [1]
		DELETE /subjects/in%2Fner?permanent=true => 422 42206
		DELETE /subjects/outer?permanent=true => 200 [1]
		GET /schemas/ids/2 => 404 40403
		POST /subjects/in%2Fner/versions {$one} => 200 "id":1, "version":2
		POST /subjects/outer/versions {$three} => 200 "id":3, "version":1`)
}

func TestModes(t *testing.T) {
	const guid = "0b6a3c1e-8f4d-4c57-9a53-2f1d7e6b9c10"
	play(t, serve(t, &gate.Rules{}), `
		POST /subjects/a/versions {$one} => 200
		POST /subjects/b/versions {$two,"id":7} => 422 42205
		PUT /mode {"mode":"IMPORT"} => 422 42205 force
		PUT /mode?force=True {"mode":"IMPORT"} => 200
		POST /subjects/b/versions {$two} => 422 42205
		POST /subjects/a/versions {$one} => 200 "id":1,
		POST /subjects/b/versions {$two,"id":1} => 422 42205 another
		POST /subjects/b/versions {$sloppy,"id":100,"version":5,"guid":"`+guid+`"} => 200 "id":100, "version":5
		POST /subjects/b/versions {$sloppy,"id":100,"version":5} => 200 "id":100,
		POST /subjects/b/versions {$two,"id":50,"version":5} => 422 42205
		POST /subjects/b/versions {$two,"id":50,"version":2} => 200
		DELETE /subjects/a => 200
		DELETE /subjects/a?permanent=true => 200
		POST /subjects/a/versions {$three,"id":1} => 422 42205 another
		GET /schemas/guids/`+guid+` => 200 "id":100,
		GET /subjects/b/versions => 200 [2,5]
		PUT /mode {"mode":"READWRITE"} => 200
		POST /subjects/b/versions {$sloppy} => 200 "id":100,
		POST /subjects/c/versions {$three} => 200
		GET /schemas/ids/101 => 404 40403
		GET /mode/c => 404 40409
		PUT /mode/c {"mode":"READONLY"} => 200
		DELETE /subjects/c => 422 42205
		PUT /config/c {"compatibility":"NONE"} => 422 42205
		DELETE /mode/c => 200 READONLY
		DELETE /subjects/c => 200`)
}

func TestProtobufAsTextAndDescriptor(t *testing.T) {
	s := serve(t, &gate.Rules{})
	var descriptor described
	if err := json.Unmarshal(play(t, s, `
		POST /subjects/p/versions {$proto} => 200 "id":1,
		POST /subjects/p {$sorted} => 200 "id":1,
		POST /subjects/s/versions {$sorted} => 200 "id":2,
		POST /subjects/m/versions {$map} => 200 "id":3,
		POST /subjects/m/versions {$entries} => 200 "id":3,
		POST /subjects/p/versions?normalize=true {$sorted} => 200 "id":1,
		GET /schemas/ids/1 => 200 why PROTOBUF
		GET /schemas/ids/1?format=serialized => 200`), &descriptor); err != nil {
		t.Fatal(err)
	}
	body := `{"schemaType":"PROTOBUF",` + quote(descriptor.Text) + `}`
	play(t, s, `POST /subjects/q/versions `+body+` => 200 "id":1,`)
	play(t, serve(t, &gate.Rules{}), `
		POST /subjects/q/versions `+body+` => 200
		GET /schemas/ids/1 => 200 message int32
		POST /subjects/q {$proto} => 200
		GET /subjects/q/versions/1?format=serialized => 200 `+descriptor.Text)
}

// anybody takes each password.
type anybody struct{ gate.Logins }

func (anybody) Stamp(string) int64 { return 1 }

func (anybody) Password(_ context.Context, _, user, _ string) (wire.Principal, error) {
	return wire.User(user), nil
}

func TestRights(t *testing.T) {
	authorizer, file := acl.New(acl.Options{SuperUsers: []string{"User:admin"}}), filepath.Join(t.TempDir(), "audit.log")
	for user, op := range map[string]acl.Operation{"User:reader": acl.Read, "User:writer": acl.Write} {
		authorizer.Add(acl.Rule{Resource: acl.Topic("t"), Pattern: acl.Literal, Principal: user, Host: acl.Wildcard, Operation: op, Permission: acl.Allow})
	}
	s := serve(t, &gate.Rules{Locked: true, Logins: anybody{}, Certified: noCertificate, Authorizer: authorizer, Audit: audit.New(file, quiet)})
	play(t, s, `
		admin POST /subjects/in%2Fner/versions {$one} => 200
		admin POST /subjects/in%2Fner/versions {$two} => 200
		writer POST /subjects/t-value/versions {$outer} => 403 40301 in/ner
		admin POST /subjects/t-value/versions {$outer} => 200 "id":3,
		writer POST /subjects/t-key/versions {$outer} => 200
		reader POST /subjects/t-key/versions {$three} => 403 WRITE topic:t
		reader GET /subjects => 200 ["t-key","t-value"]
		reader GET /schemas/ids/3 => 200
		reader GET /subjects/in%2Fner/versions/1 => 200
		reader GET /subjects/in%2Fner/versions/2 => 403
		reader GET /subjects/none/versions/1 => 403
		reader GET /schemas/ids/2 => 403
		stranger GET /schemas => 200 []
		writer DELETE /subjects/t-key => 403
		writer PUT /config/t-key {"compatibility":"NONE"} => 403`)
	open := map[string]bool{"/{$}": true, "/contexts": true, "/schemas/types": true, "/schemas": true, "/subjects": true, "/config": true, "/mode": true}
	fill := strings.NewReplacer("{$}", "", "{subject}", "t-value", "{version}", "1", "{id}", "3", "{guid}", func() string {
		var d described
		_ = json.Unmarshal(play(t, s, `admin GET /schemas/ids/3 => 200`), &d)
		return d.GUID
	}())
	for pattern := range routes {
		play(t, s, fill.Replace(pattern)+" => 401")
		if !open[strings.TrimPrefix(pattern, "GET ")] {
			play(t, s, "stranger "+fill.Replace(pattern)+" {$one} => 403 40301")
		}
	}
	written, _ := os.ReadFile(file)
	for _, want := range []string{
		`"principal":"User:writer","host":"127.0.0.1","client":"http","action":"POST /subjects/{subject}/versions","resource":"subject:t-key","detail":"version 1, id 3","outcome":"done"`,
		`"detail":"DELETE on topic:t","outcome":"denied"`,
	} {
		if !strings.Contains(string(written), want) {
			t.Errorf("the audit log lacks %s:\n%s", want, written)
		}
	}
}

func noCertificate(*tls.ConnectionState) (string, bool) { return "", false }

func TestBodyThatIsNotUTF8(t *testing.T) {
	const latin1 = `{"schema":"{\"type\":\"string\",\"doc\":\"Gr` + "\xf6\xdf" + `e\"}"}`

	play(t, serve(t, &gate.Rules{}), `
		POST /subjects/t-value/versions `+latin1+` => 400 UTF-8
		GET /subjects => 200 []
		POST /subjects/t-value/versions {"schema":"{\"type\":\"string\",\"doc\":\"Größe\"}"} => 200 "id":1,`)
}
