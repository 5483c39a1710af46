// Package logintest issues tokens for tests, as an identity provider would.
package logintest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// Issuer signs with one key.
type Issuer struct {
	t   testing.TB
	key jose.JSONWebKey
}

// NewIssuer makes one with a new key of this id.
func NewIssuer(t testing.TB, id string) *Issuer {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	i := &Issuer{t, jose.JSONWebKey{Key: key, KeyID: id, Algorithm: string(jose.ES256), Use: "sig"}}
	i.must(err)
	return i
}

func (i *Issuer) must(err error) {
	if i.t.Helper(); err != nil {
		i.t.Fatal(err)
	}
}

// Keys is its JSON Web Key Set.
func (i *Issuer) Keys() []byte {
	text, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{i.key.Public()}})
	i.must(err)
	return text
}

// Settings are those of a broker that trusts it, by a file.
func (i *Issuer) Settings() map[string]string {
	file := filepath.Join(i.t.TempDir(), "keys.json")
	i.must(os.WriteFile(file, i.Keys(), 0o644))
	return map[string]string{
		"sasl.oauthbearer.jwks.endpoint.url": "file://" + file,
		"sasl.oauthbearer.expected.issuer":   "issuer", "sasl.oauthbearer.expected.audience": "kafka",
	}
}

// Token is one of a user that such a broker takes for two hours, but for the claims in other;
// nil takes one away.
func (i *Issuer) Token(user string, other map[string]any) string {
	claims := map[string]any{"sub": user, "iss": "issuer", "aud": "kafka", "exp": time.Now().Add(2 * time.Hour).Unix()}
	maps.Copy(claims, other)
	maps.DeleteFunc(claims, func(_ string, value any) bool { return value == nil })
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: i.key}, nil)
	i.must(err)
	token, err := jwt.Signed(signer).Claims(claims).Serialize()
	i.must(err)
	return token
}
