package login

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"thermocline/ingest/login/logintest"
)

// While the issuer counts as away, refusals blame it, and a login may not wait to learn that its key is withdrawn.
func TestAnIssuerThatIsBackNoLongerCountsAsAway(t *testing.T) {
	var away atomic.Bool
	published := logintest.NewIssuer(t, "key").Keys()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if away.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		_, _ = w.Write(published)
	}))
	defer server.Close()

	keys, err := newKeySet(t.Context(), server.URL, 0, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}

	for _, want := range []bool{true, false} {
		away.Store(want)
		keys.reload(t.Context())
		if found := keys.unavailable.Load(); found != want {
			t.Errorf("expected the issuer to count as away: %v, found %v", want, found)
		}
	}
}
