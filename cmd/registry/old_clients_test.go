package registry

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"thermocline/cmd/admin/gate"
)

// javaClient has the headers of each request of Confluent's Java client, with some of them replaced.
func javaClient(changes ...string) http.Header {
	h := http.Header{}
	h.Set("User-Agent", "Java/11.0.2")
	h.Set("Accept", "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2")
	h.Set("Content-Type", contentType)
	h.Set("Pragma", "no-cache")

	for change := range slices.Chunk(changes, 2) {
		h.Set(change[0], change[1])
	}
	return h
}

// members lists those of a response, or of its first item.
func members(t *testing.T, s *httptest.Server, header http.Header, request string) string {
	t.Helper()
	words := strings.Fields(request)
	body := bodies.Replace(strings.Join(words[2:], " "))
	r, err := http.NewRequestWithContext(t.Context(), words[0], s.URL+words[1], strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header = header

	response, err := s.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()

	var value any
	if err := json.NewDecoder(response.Body).Decode(&value); err != nil {
		t.Fatal(err)
	}
	if list, ok := value.([]any); ok {
		value = list[0]
	}
	return strings.Join(slices.Sorted(maps.Keys(value.(map[string]any))), " ")
}

func TestOldJavaClientsGetOnlyWhatTheyKnow(t *testing.T) {
	s := serveWith(t, &gate.Rules{}, Options{OldJavaClients: true})
	play(t, s, `
		POST /subjects/in%2Fner/versions {$one} => 200
		POST /subjects/outer/versions {$outer} => 200
		POST /subjects/proto/versions {$proto} => 200
		POST /subjects/ruled/versions {$two,"ruleSet":{"domainRules":[]}} => 200
		DELETE /subjects/proto => 200`)

	for request, want := range map[string]string{
		"POST /subjects/t/versions {$one}":            "id",
		"POST /subjects/in%2Fner?deleted=true {$one}": "id schema subject version",
		"GET /schemas/ids/1?fetchMaxId=false":         "schema",
		"GET /schemas/ids/2?fetchMaxId=false":         "references schema",
		"GET /schemas/ids/3?fetchMaxId=false":         "schema schemaType",
		"GET /subjects/in%2Fner/versions/latest":      "id schema subject version",
		"GET /subjects/proto/versions/1?deleted=true": "id schema schemaType subject version",
		"GET /schemas?latestOnly=true":                "id schema subject version",
		"GET /subjects/ruled/versions/latest":         "id ruleSet schema subject version",
		"GET /schemas/ids/9":                          "error_code message",

		// Only later versions send these.
		"POST /subjects/t/versions?normalize=false {$one}": "guid id schema subject version",
		"GET /schemas/ids/1?fetchMaxId=false&subject=t":    "guid id schema",
	} {
		for _, header := range []http.Header{javaClient(), javaClient("User-Agent", "shop/1 Java/21", "Accept", "*/*")} {
			if got := members(t, s, header, request); got != want {
				t.Errorf("%s: expected %q, found %q", request, want, got)
			}
		}
	}
}

func TestOtherProgramsGetAllMembers(t *testing.T) {
	const request, all = "POST /subjects/t/versions {$one}", "guid id schema subject version"
	s := serveWith(t, &gate.Rules{}, Options{OldJavaClients: true})

	for name, header := range map[string]http.Header{
		"curl":                    javaClient("User-Agent", "curl/8.5.0"),
		"Apache's HTTP client":    javaClient("User-Agent", "Apache-HttpClient/5.4 (Java/17)"),
		"Spring":                  javaClient("Accept", "application/json"),
		"plain HttpURLConnection": javaClient("Pragma", ""),
		"a client that asks":      javaClient(acceptsUnknown, "true"),
	} {
		if got := members(t, s, header, request); got != all {
			t.Errorf("%s: expected %q, found %q", name, all, got)
		}
	}

	if got := members(t, serve(t, &gate.Rules{}), javaClient(), request); got != all {
		t.Errorf("without the option: expected %q, found %q", all, got)
	}
}
