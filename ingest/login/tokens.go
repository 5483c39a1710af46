package login

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"thermocline/metadata/settings"
)

// ErrKeysUnavailable is for a token that may be right.
var ErrKeysUnavailable = errors.New("the token is signed by none of the keys that the broker has, and loading the issuer's keys (JWKS) has failed: see the broker's log")

// Tokens checks JSON Web Tokens against their issuer's keys (KIP-768).
type Tokens struct {
	keys     *keySet
	expected jwt.Expected
	claim    string
	skew     time.Duration
}

// signatures are those by a private key. With "none" or a shared key, who knows the public
// keys could sign.
var signatures = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

// NewTokens reads the settings sasl.oauthbearer.*; nil if they name no keys. A file of keys
// must be readable. A server of keys may be away: it is asked when a token comes.
func NewTokens(ctx context.Context, v *settings.Values, log *slog.Logger) (*Tokens, error) {
	where := v.String("sasl.oauthbearer.jwks.endpoint.url")
	if where == "" {
		return nil, nil
	}
	keys, err := openKeySet(ctx, where, v.String("sasl.oauthbearer.jwks.truststore.location"), v.Millis("sasl.oauthbearer.jwks.endpoint.refresh.ms"), log)
	if err != nil {
		return nil, err
	}
	return &Tokens{
		keys: keys, claim: v.String("sasl.oauthbearer.sub.claim.name"), skew: time.Duration(v.Int("sasl.oauthbearer.clock.skew.seconds")) * time.Second,
		expected: jwt.Expected{Issuer: v.String("sasl.oauthbearer.expected.issuer"), AnyAudience: v.List("sasl.oauthbearer.expected.audience")},
	}, nil
}

var errMalformedClaims = errors.New("invalid_token: the token has malformed claims: expected JSON with text for iss, sub, aud and jti, and numbers for exp, nbf and iat")

// verify returns whose a token is, and until when. Its errors have nothing of the token.
func (t *Tokens) verify(ctx context.Context, raw string) (user string, expires time.Time, err error) {
	if t == nil {
		return "", time.Time{}, errNoTokens
	}
	var claims jwt.Claims
	var all map[string]any
	token, err := jwt.ParseSigned(raw, signatures)
	signed := err == nil && t.keys.has(ctx, func(k jose.JSONWebKey) bool {
		header := token.Headers[0]
		named := header.KeyID == "" || header.KeyID == k.KeyID
		return named && (k.Algorithm == "" || k.Algorithm == header.Algorithm) && token.Claims(k) == nil
	})
	if signed && token.UnsafeClaimsWithoutVerification(&claims, &all) != nil {
		return "", time.Time{}, errMalformedClaims
	}

	user, _ = all[t.claim].(string)
	fault := t.fault(&claims)
	switch {
	case !signed && err == nil && t.keys.unavailable.Load():
		return "", time.Time{}, fmt.Errorf("invalid_token: %w", ErrKeysUnavailable)
	case !signed:
		fault = "is not a JWT that one of the issuer's keys has signed, as far as this broker has read them"
	case strings.TrimSpace(user) == "" || len(user) > maxNameBytes:
		fault = "has no user's name in its claim " + t.claim
	case fault == "":
		return user, claims.Expiry.Time(), nil
	}
	return "", time.Time{}, errors.New("invalid_token: the token " + fault)
}

// fault says what is wrong with a token's claims; empty if nothing is.
func (t *Tokens) fault(c *jwt.Claims) string {
	switch err := c.ValidateWithLeeway(t.expected, t.skew); {
	case c.Expiry == nil:
		return "has no expiry"
	case !time.Now().Before(c.Expiry.Time()): // without leeway: its session would be over
		return "has expired"
	case errors.Is(err, jwt.ErrInvalidIssuer):
		return "is of another issuer than sasl.oauthbearer.expected.issuer"
	case errors.Is(err, jwt.ErrInvalidAudience), len(t.expected.AnyAudience) == 0 && len(c.Audience) > 0: // RFC 7519, 4.1.3
		return "is for another audience than sasl.oauthbearer.expected.audience"
	case err != nil:
		return "is not valid yet"
	}
	return ""
}
