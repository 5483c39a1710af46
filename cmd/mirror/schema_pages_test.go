package mirror

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"thermocline/cmd/cli"
	"thermocline/cmd/registry/client"
)

// behindProxy returns the registry as one whose requests all get this parameter.
func (r testRegistry) behindProxy(parameter, value string) testRegistry {
	return r.behind(func(_ http.ResponseWriter, request *http.Request) bool {
		query := request.URL.Query()
		query.Set(parameter, value)
		request.URL.RawQuery = query.Encode()
		return true
	})
}

// failingFor returns a client that gets a page with a status for each request whose URL has some text.
func (r testRegistry) failingFor(text, page string, status int) *client.Client {
	return r.behind(func(w http.ResponseWriter, request *http.Request) bool {
		fails := strings.Contains(request.URL.String(), text)
		if fails {
			http.Error(w, page, status)
		}
		return !fails
	}).Client
}

// failingFrom has an outage of some requests, which begins with the first whose URL has a text.
func (r testRegistry) failingFrom(text string, requests int64, page string, status int) *client.Client {
	var failed atomic.Int64
	return r.behind(func(w http.ResponseWriter, request *http.Request) bool {
		begun := failed.Load() > 0 || strings.Contains(request.URL.String(), text)
		fails := begun && failed.Add(1) <= requests
		if fails {
			http.Error(w, page, status)
		}
		return !fails
	}).Client
}

func TestAnOutageDoesNotPassForASourceWithoutModes(t *testing.T) {
	for _, status := range []int{http.StatusOK, http.StatusUnauthorized, http.StatusNotFound, http.StatusBadGateway} {
		for _, requests := range []int64{1, 2} {
			m := newMigration(t, nil)
			m.source.expect("POST /subjects/a/versions "+intSchema, "")
			m.source.expect(`PUT /mode/a {"mode":"READONLY"}`, "")

			m.source.Client = m.source.failingFrom("/mode", requests, "<html>", status)
			if err := m.start(false).copy(t.Context(), false); err == nil {
				m.target.expect("GET /mode/a", "READONLY")
			} else if requests == 1 || status == http.StatusBadGateway {
				t.Errorf("%d responses with the status %d: expected another try, found %v", requests, status, err)
			}
		}
	}
}

func TestAPageThatSaysNotImplementedIsNoOutage(t *testing.T) {
	m := newMigration(t, nil)
	m.source.expect("POST /subjects/a/versions "+intSchema, "")
	m.source.Client = m.source.failingFor("/mode", "<html>", http.StatusNotImplemented)

	if m.expect(m.start(false), ""); !strings.Contains(m.said.String(), "modes are not copied") {
		t.Errorf("expected a warning, found %q", &m.said)
	}
	m.target.expect("GET /subjects/a/versions", "[1]")
}

func TestAModeThatTheSourceNoLongerShowsStays(t *testing.T) {
	m := newMigration(t, nil)
	m.source.expect("POST /subjects/a/versions "+intSchema, "")
	m.source.expect(`PUT /mode/a {"mode":"READONLY"}`, "")
	m.expect(m.start(false), "")

	m.source.Client = m.source.failingFor("/mode", "<html>", http.StatusForbidden)
	m.expect(m.start(false), "")
	m.target.expect("GET /mode/a", "READONLY")
}

func TestASignInPageDoesNotPassForAChangeInTheTarget(t *testing.T) {
	m := newMigration(t, nil)
	m.target.Client = m.target.failingFor("force=true", "<html>", http.StatusOK)
	m.expect(m.start(false), "expected a schema registry")
}

// behind returns the registry as one that gets only the requests which a proxy passes on.
func (r testRegistry) behind(passes func(http.ResponseWriter, *http.Request) bool) testRegistry {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: r.host})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if passes(w, request) {
			proxy.ServeHTTP(w, request)
		}
	}))
	r.t.Cleanup(server.Close)

	c, err := (&client.Address{URLs: server.URL}).Open(&cli.Cluster{})
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(c.Close)

	r.Client = c
	return r
}

func TestSchemasBeyondTheFirstPageOfAListAreCopied(t *testing.T) {
	for name, forced := range map[string][2]string{"the lists are cut off": {"limit", "2"}, "the offset is ignored": {"offset", "0"}} {
		t.Run(name, func(t *testing.T) {
			m := newMigration(t, nil)
			for _, subject := range []string{"a", "b", "c"} {
				m.source.expect("POST /subjects/"+subject+"/versions "+intSchema, `"id"`)
			}
			m.source.expect("POST /subjects/a/versions "+longSchema, `"id"`)
			m.source.expect(`POST /subjects/a/versions {"schema":"\"double\""}`, `"id"`)
			m.source = m.source.behindProxy(forced[0], forced[1])

			m.expect(m.start(false), "")
			m.expect(m.start(true), "")
			m.target.expect("GET /subjects", `["a","b","c"]`)
			m.target.expect("GET /subjects/a/versions", "[1,2,3]")
		})
	}
}

func TestAListWithoutAnEndIsRefused(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		first, _ := strconv.Atoi(r.FormValue("offset"))
		page := make([]int, maxListed/4)
		for i := range page {
			page[i] = first + i
		}

		if err := json.NewEncoder(w).Encode(page); err != nil {
			t.Error(err)
		}
	}))
	defer server.Close()

	c, err := (&client.Address{URLs: server.URL}).Open(&cli.Cluster{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	if all, err := listAll[int32](t.Context(), c, "/subjects/a/versions", false); !lasts(err) {
		t.Errorf("expected a refusal, found %d entries and %v", len(all), err)
	}
}
