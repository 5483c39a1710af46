package login

import (
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/ingest/login/logintest"
)

func TestAnAbsentIssuerIsToldOf(t *testing.T) {
	var away atomic.Bool
	published := logintest.NewIssuer(t, "key").Keys()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !away.Load() {
			_, _ = w.Write(published)
		}
	}))
	defer server.Close()

	keys, err := newKeySet(t.Context(), server.URL, time.Hour, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	l := &Logins{o: Options{Tokens: &Tokens{keys: keys}}}

	expect := func(when string, reload, health error) {
		t.Helper()
		if err := l.ReloadKeys(t.Context()); !errors.Is(err, reload) {
			t.Errorf("%s: expected %v from a reload, found %v", when, reload, err)
		}
		if err := l.KeysError(); !errors.Is(err, health) {
			t.Errorf("%s: expected the health %v, found %v", when, health, err)
		}

		// That waits for a reading in the background, and makes the next one due.
		keys.reading.Lock()
		keys.tried = time.Time{}
		keys.reading.Unlock()
	}

	away.Store(true)
	expect("before any login", nil, nil)
	keys.named(t.Context(), "key")
	expect("with no keys to lose", nil, errKeysAway)

	away.Store(false)
	expect("at the first look after the outage", nil, errKeysAway)
	expect("at the second", nil, nil)

	away.Store(true)
	expect("with keys to lose", errKeysAway, nil)
}
