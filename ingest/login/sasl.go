package login

import (
	"context"
	"strings"
	"time"

	"thermocline/ingest/wire"
)

// SASL returns what a listener needs to offer some of Mechanisms.
func (l *Logins) SASL(mechanisms []string) wire.SASL { return offer{l, mechanisms} }

type offer struct {
	*Logins
	mechanisms []string
}

// turn is what a mechanism makes of one message.
type turn struct {
	reply string
	// passed: the client is user, until expires if that is set. Else user is only claimed.
	passed  bool
	user    string
	expires time.Time
	// actAs is the authorization id, if the client has given one.
	actAs string
}

// mechanism is the server's side of one login.
type mechanism func(ctx context.Context, message string) (turn, error)

func (o offer) Mechanisms() []string { return o.mechanisms }

func (o offer) Begin(name, host string) wire.Exchange {
	step := o.mechanism(name, host)
	return func(ctx context.Context, message []byte) ([]byte, *wire.Identity, error) {
		t, err := step(ctx, string(message))
		if err == nil && !t.passed {
			return []byte(t.reply), nil, nil
		}
		if err == nil && t.actAs != "" && t.actAs != t.user {
			err = errOtherUser
		}
		if err := o.conclude(ctx, name, host, t.user, err); err != nil {
			return nil, nil, err
		}
		return []byte(t.reply), &wire.Identity{Principal: wire.User(t.user), Expires: t.expires}, nil
	}
}

func (l *Logins) mechanism(name, host string) mechanism {
	for _, v := range variants {
		if v.name == name {
			return newScramLogin(v, l.passwords).step
		}
	}
	if name == oauthBearer {
		return l.stepBearer
	}
	return func(ctx context.Context, message string) (turn, error) { return l.stepPlain(ctx, host, message) }
}

// stepPlain reads RFC 4616: authorization id, NUL, user, NUL, password.
func (l *Logins) stepPlain(ctx context.Context, host, message string) (turn, error) {
	parts := strings.SplitN(message, "\x00", 4)
	if len(parts) != 3 || parts[1] == "" || parts[2] == "" {
		return turn{}, errMalformed
	}
	user := strings.Clone(parts[1]) // which is kept, unlike the password beside it
	err := l.passwords.check(ctx, host, user, parts[2])
	return turn{passed: err == nil, user: user, actAs: parts[0]}, err
}

var saslName = strings.NewReplacer("=2C", ",", "=3D", "=")

// stepBearer reads RFC 7628: "n,", "a=" and an authorization id if any, ",", then key=value
// pairs between bytes of 1. Extensions (KIP-342) are passed over. A bad token fails at once,
// without the RFC's further round, which some clients take for success.
func (l *Logins) stepBearer(ctx context.Context, message string) (turn, error) {
	header, pairs, _ := strings.Cut(message, ",\x01")
	actAs, ok := strings.CutPrefix(header, "n,")
	if !ok || !strings.HasSuffix(pairs, "\x01\x01") {
		return turn{}, errMalformed
	}
	for pair := range strings.SplitSeq(pairs, "\x01") {
		if scheme, token, _ := strings.Cut(pair, " "); strings.EqualFold(scheme, "auth=Bearer") {
			user, expires, err := l.o.Tokens.verify(ctx, strings.TrimSpace(token))
			return turn{passed: err == nil, user: user, expires: expires, actAs: saslName.Replace(strings.TrimPrefix(actAs, "a="))}, err
		}
	}
	return turn{}, errMalformed
}
