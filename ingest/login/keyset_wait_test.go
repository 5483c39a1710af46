package login

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/go-jose/go-jose/v4"
)

func TestALoginInDoubtWaitsForTheWholeReading(t *testing.T) {
	for name, c := range map[string]struct {
		key          string
		failedBefore bool
	}{
		"a key that may be withdrawn": {key: "known"},
		"a new key after an outage":   {key: "new", failedBefore: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			keys, err := newKeySet(t.Context(), "https://127.0.0.1", 0, slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}

			issuer := make(silentIssuer)
			defer close(issuer)
			keys.http.Transport = issuer
			keys.keys.Store(&[]jose.JSONWebKey{{KeyID: "known"}})
			keys.unavailable.Store(c.failedBefore)

			keys.has(t.Context(), named(c.key))
			if !keys.reading.TryLock() {
				t.Errorf("%s: expected the reading to have ended, found it under way", name)
			}
		})
	}
}
