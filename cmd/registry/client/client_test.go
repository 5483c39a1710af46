package client

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/cmd/cli"
)

// limited is a proxy that lets no request pass before a time.
type limited struct{ until time.Time }

// RoundTrip implements http.RoundTripper.
func (l limited) RoundTrip(*http.Request) (*http.Response, error) {
	if time.Now().Before(l.until) {
		return &http.Response{StatusCode: http.StatusTooManyRequests, Body: io.NopCloser(strings.NewReader("slow down"))}, nil
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("[]"))}, nil
}

func TestARedirectDoesNotPassForAWrite(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/moved" {
			http.Redirect(w, r, "/moved", http.StatusMovedPermanently)
		} else if _, err := io.WriteString(w, "{}"); err != nil {
			t.Error(err)
		}
	}))
	defer server.Close()

	c, err := (&Address{URLs: server.URL}).Open(&cli.Cluster{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	if err := c.Do(t.Context(), http.MethodGet, "/mode", nil, nil); err != nil {
		t.Errorf("expected a read to follow the redirect, found %v", err)
	}
	if err := c.Do(t.Context(), http.MethodPut, "/mode", "IMPORT", nil); err == nil || !strings.Contains(err.Error(), `301 Moved Permanently to "/moved"`) {
		t.Errorf("expected the write to fail with the redirect, found %v", err)
	}
}

func TestARequestOutlastsALimitThatCountsByTheMinute(t *testing.T) {
	for wait, passes := range map[time.Duration]bool{time.Minute: true, time.Hour: false} {
		synctest.Test(t, func(t *testing.T) {
			c := &Client{ThrottledFor: 2 * time.Minute, urls: []string{"http://registry"}, security: &cli.Security{}, http: &http.Client{Transport: limited{time.Now().Add(wait)}}}

			err := c.Do(t.Context(), http.MethodGet, "/subjects", nil, nil)
			if passes != (err == nil) || !passes && !strings.Contains(err.Error(), "limits the rate") {
				t.Errorf("a limit for %v: expected it to pass: %v, found %v", wait, passes, err)
			}
		})
	}
}
