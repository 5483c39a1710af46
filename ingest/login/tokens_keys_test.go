package login

import (
	"bytes"
	"os"
	"testing"
	"time"

	"thermocline/ingest/login/logintest"
)

// publishKeys replaces the issuer's file, and has the next login read it.
func publishKeys(t *testing.T, tokens *Tokens, keys []byte) {
	must(t, os.WriteFile(tokens.keys.from.Path, keys, 0o600))
	tokens.keys.read, tokens.keys.tried = time.Time{}, time.Time{}
}

// A token need not name its key (RFC 7515, 4.1.4).
func TestATokenWithoutAKeyIDFitsAKeyThatHasOne(t *testing.T) {
	issuer := logintest.NewIssuer(t, "")
	tokens := newTokens(t, issuer.Settings())
	publishKeys(t, tokens, bytes.Replace(issuer.Keys(), []byte(`"kty"`), []byte(`"kid":"key","kty"`), 1))

	if user, _, err := tokens.verify(t.Context(), issuer.Token("bob", nil)); user != "bob" || err != nil {
		t.Errorf("expected a login of bob, found %q, %v", user, err)
	}
}

func TestTheLoginThatFindsItsKeyWithdrawnIsRefused(t *testing.T) {
	issuer := logintest.NewIssuer(t, "former")
	tokens := newTokens(t, issuer.Settings())
	token := issuer.Token("bob", nil)
	_, _, err := tokens.verify(t.Context(), token)
	must(t, err)

	publishKeys(t, tokens, logintest.NewIssuer(t, "new").Keys())
	if _, _, err := tokens.verify(t.Context(), token); err == nil {
		t.Error("expected a refusal for the withdrawn key, found a login")
	}
}
