package client

import (
	"io"
	"net/http"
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
