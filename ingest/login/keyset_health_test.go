package login

import (
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/ingest/login/logintest"
)

func TestAnIssuerWithoutKeysIsToldOf(t *testing.T) {
	for name, response := range map[string]string{"no set": "down for maintenance", "an empty set": `{"keys":[]}`} {
		t.Run(name, func(t *testing.T) { testIssuerWithoutKeys(t, response) })
	}
}

func testIssuerWithoutKeys(t *testing.T, response string) {
	var away atomic.Bool
	published := logintest.NewIssuer(t, "key").Keys()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if away.Load() {
			_, _ = w.Write([]byte(response))
			return
		}
		_, _ = w.Write(published)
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
	keys.has(t.Context(), named("key"))
	expect("with no keys to lose", nil, errNoKeys)

	away.Store(false)
	expect("at the first look after the outage", nil, errNoKeys)
	expect("at the second", nil, nil)

	away.Store(true)
	expect("with keys to lose", errNoKeys, nil)

	away.Store(false)
	_ = keys.trust(filepath.Join(t.TempDir(), "gone.pem"))
	expect("without the file of authorities", fs.ErrNotExist, nil)
}
