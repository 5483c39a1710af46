package command

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"thermocline/metadata/schema"
)

// execute runs `thermocline schema` against a registry, and returns its output and its warnings.
func execute(t *testing.T, registry http.Handler, stdin string, args ...string) (out, warnings string) {
	t.Helper()
	server := httptest.NewServer(registry)
	defer server.Close()

	var stdout, stderr strings.Builder
	cmd := New()
	cmd.SetIn(strings.NewReader(stdin))
	cmd.SetOut(&stdout)
	cmd.SetErr(&stderr)
	cmd.SetArgs(append(args, "--registry", server.URL))
	if err := cmd.ExecuteContext(t.Context()); err != nil {
		t.Fatal(err)
	}

	return stdout.String(), stderr.String()
}

func respond(t *testing.T, status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		if _, err := io.WriteString(w, body); err != nil {
			t.Error(err)
		}
	}
}

func TestCheckWarnsOfASubjectThatDoesNotExist(t *testing.T) {
	registry := http.NewServeMux()
	registry.Handle("POST /compatibility/subjects/{subject}/versions", respond(t, http.StatusOK, `{"is_compatible":true}`))
	registry.Handle("GET /subjects/orders-value/versions", respond(t, http.StatusOK, `[1]`))
	registry.Handle("GET /subjects/order-value/versions", respond(t, http.StatusNotFound, `{"error_code":40401,"message":"no such subject"}`))
	registry.Handle("GET /subjects/hidden/versions", respond(t, http.StatusForbidden, `{"error_code":40301,"message":"denied"}`))

	for subject, warns := range map[string]bool{"orders-value": false, "order-value": true, "hidden": false} {
		out, warnings := execute(t, registry, `"string"`, "check", subject)
		if out != "compatible with "+subject+"\n" {
			t.Errorf("%s: expected to be compatible, found %q", subject, out)
		}
		if strings.Contains(warnings, "there is no subject "+subject) != warns {
			t.Errorf("%s: expected a warning to be %v, found %q", subject, warns, warnings)
		}
	}
}

func TestACommentEndsWithItsLineInAFileWithoutLineFeeds(t *testing.T) {
	for file, want := range map[string]string{
		"// orders\rmessage Order {}\r":     "// orders\nmessage Order {}\n",
		"// orders\r\nmessage Order {}\r\n": "// orders\r\nmessage Order {}\r\n",
	} {
		received := make(chan schema.Schema, 1)
		registry := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var s schema.Schema
			if err := json.NewDecoder(r.Body).Decode(&s); err != nil {
				t.Error(err)
			}
			received <- s
			respond(t, http.StatusOK, `{"id":1,"version":1}`)(w, r)
		})

		execute(t, registry, file, "register", "orders-value")
		if got := <-received; got.Text != want {
			t.Errorf("%q: expected %q, found %q", file, want, got.Text)
		}
	}
}
