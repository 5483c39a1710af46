package login

import (
	"encoding/base64"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/ingest/login/logintest"
)

func TestTokensThatAreRefused(t *testing.T) {
	issuer := logintest.NewIssuer(t, "one")
	tokens := newTokens(t, issuer.Settings())
	with := func(claim string, value any) string { return issuer.Token("bob", map[string]any{claim: value}) }
	if user, _, err := tokens.verify(t.Context(), with("aud", []string{"mail", "kafka"})); user != "bob" {
		t.Fatalf("a good token: %q, %v", user, err)
	}
	text := base64.RawURLEncoding.EncodeToString
	bobs, roots := strings.Split(issuer.Token("bob", nil), "."), strings.Split(issuer.Token("root", nil), ".")
	shared := text([]byte(`{"alg":"HS256","kid":"one"}`)) + "." + roots[1]
	for _, tc := range []struct{ why, token string }{
		{"has expired", with("exp", time.Now().Unix()-1)},
		{"no expiry", with("exp", nil)},
		{"not valid yet", with("nbf", time.Now().Unix()+3600)},
		{"another issuer", with("iss", "other")},
		{"another issuer", with("iss", nil)},
		{"another audience", with("aud", "mail")},
		{"another audience", with("aud", nil)},
		{"no user's name", with("sub", nil)},
		{"malformed claims", with("sub", 7)},
		{"malformed claims", with("exp", "soon")},
		{"not a JWT", ""},
		{"not a JWT", bobs[0] + "." + roots[1] + "." + bobs[2]},
		{"not a JWT", text([]byte(`{"alg":"none"}`)) + "." + roots[1] + "."},
		{"not a JWT", shared + "." + text(variants[0].mac(issuer.Keys(), shared))},
		{"not a JWT", logintest.NewIssuer(t, "").Token("bob", nil)},
	} {
		if user, _, err := tokens.verify(t.Context(), tc.token); user != "" || err == nil || !strings.Contains(err.Error(), tc.why) {
			t.Errorf("expected %q, found %q and %v", tc.why, user, err)
		}
	}
	tokens.expected.AnyAudience = nil
	if _, _, err := tokens.verify(t.Context(), with("aud", "mail")); err == nil {
		t.Error("where no audience is set, a token for another service is taken")
	}
}

func TestTheIssuerChangesItsKey(t *testing.T) {
	old, next := logintest.NewIssuer(t, "old"), logintest.NewIssuer(t, "next")
	var keys atomic.Value
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write(keys.Load().([]byte)) }))
	defer server.Close()
	file := old.Settings()
	file["sasl.oauthbearer.jwks.endpoint.url"] = server.URL
	tokens := newTokens(t, file)
	for _, step := range []struct {
		what          string
		served        []byte
		lastTry       time.Time
		passes, fails *logintest.Issuer
	}{
		{"at first", old.Keys(), time.Time{}, old, next},
		{"while the server is broken", []byte("{}"), time.Time{}, old, next},
		{"right after a try", next.Keys(), time.Now().Add(time.Hour), old, next},
		{"after the change", next.Keys(), time.Time{}, next, old},
	} {
		keys.Store(step.served)
		tokens.keys.tried = step.lastTry
		for _, by := range []*logintest.Issuer{step.passes, step.fails, step.passes} {
			if _, _, err := tokens.verify(t.Context(), by.Token("bob", nil)); (err == nil) != (by == step.passes) {
				t.Errorf("%s: %v", step.what, err)
			}
		}
	}
}
