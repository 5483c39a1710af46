package login

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"thermocline/ingest/login/logintest"
)

// Other logins wait for the same reading, and would be refused as if the issuer were away.
func TestAReadingOutlivesTheLoginThatBeganIt(t *testing.T) {
	published := logintest.NewIssuer(t, "key").Keys()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(published) }))
	defer server.Close()

	keys, err := newKeySet(t.Context(), server.URL, 0, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	keys.has(ended, named("key"))

	if found := keys.has(t.Context(), named("key")); !found {
		t.Errorf("expected the key for the next login, found %v", found)
	}
}
