package checkup

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
)

func TestOnlyAFailedSurveyIsReportedAsUnchecked(t *testing.T) {
	for name, c := range map[string]struct {
		status int
		body   string
		warns  bool
	}{
		"an older broker":      {http.StatusNotFound, "404 page not found", false},
		"a server error":       {http.StatusInternalServerError, "", true},
		"a truncated response": {http.StatusOK, `{"findings": [`, true},
	} {
		respond := func(r *http.Request) (*http.Response, error) {
			status, body := c.status, c.body
			if r.URL.Path == "/status" {
				status, body = http.StatusOK, `{"ready": "yes"}`
			}
			return &http.Response{StatusCode: status, Body: io.NopCloser(strings.NewReader(body))}, nil
		}

		found, err := Brokers(t.Context(), "http://127.0.0.1", respond)
		if err != nil {
			t.Fatal(err)
		}

		warns := slices.ContainsFunc(found, func(f Finding) bool { return strings.Contains(f.Found, "health was not checked") })
		if warns != c.warns {
			t.Errorf("%s: expected a warning: %v, found %+v", name, c.warns, found)
		}
	}
}
