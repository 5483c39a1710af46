package gate

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"thermocline/ingest/wire"
)

// A ticket is a session that every broker of the cluster accepts: its content, a dot, and an HMAC of that under
// one of the cluster's secrets. Like any session it ends when its user is deleted or gets another password.

// TicketPrefix tells tickets from other tokens.
const TicketPrefix = "tc1"

type ticket struct {
	Principal string `json:"p"`
	User      string `json:"u,omitempty"`
	Stamp     int64  `json:"s,omitempty"`
	Ends      int64  `json:"e"`
}

// Sign returns a MAC for one purpose, which is of no use for another.
func Sign(secret []byte, purpose, text string) string {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte("thermocline " + purpose + "\x00" + text))
	return base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

// Renewed returns the caller as if they had just logged in, if their login can be checked again without them.
// That holds for a password, whose stamp each ticket carries, and for the anonymous user of an open cluster.
// A token or a certificate may have been withdrawn since, so a ticket that came from one keeps its end.
func (c *Caller) Renewed() *Caller {
	renewed := *c
	if c.session.user != "" || !c.rules.Locked && c.Principal == wire.Anonymous.Name {
		renewed.session.ends = time.Now().Add(sessionLasts)
	}
	return &renewed
}

// Ticket returns a ticket for the caller, and when it ends. That is never after the proof that the caller gave.
func (c *Caller) Ticket(secret []byte, purpose string) (string, time.Time) {
	s := c.session
	if s.ends.IsZero() {
		s.ends = time.Now().Add(sessionLasts)
	}

	content, _ := json.Marshal(ticket{Principal: c.Principal, User: s.user, Stamp: s.stamp, Ends: s.ends.Unix()}) // It has only strings and numbers.
	text := TicketPrefix + base64.RawURLEncoding.EncodeToString(content)
	return text + "." + Sign(secret, purpose, text), s.ends
}

// AdmitTicket finds out whose ticket a request has, and which of the secrets has signed it. Errors are Refusals.
func (g *Gate) AdmitTicket(r *http.Request, text, purpose string, secrets [][]byte) (*Caller, []byte, error) {
	rules := g.rules()
	if err := g.screen(r, rules, Look); err != nil {
		return nil, nil, err
	}

	text, mac, _ := strings.Cut(text, ".")
	signer := slices.IndexFunc(secrets, func(secret []byte) bool { return hmac.Equal([]byte(mac), []byte(Sign(secret, purpose, text))) })
	content, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(text, TicketPrefix))
	var t ticket
	if signer < 0 || err != nil || json.Unmarshal(content, &t) != nil {
		return nil, nil, Refuse(http.StatusUnauthorized, "these credentials were not issued by this cluster")
	}

	s := session{principal: t.Principal, ends: time.Unix(t.Ends, 0), user: t.User, stamp: t.Stamp}
	passwordChanged := s.user != "" && rules.Logins.Stamp(s.user) != s.stamp
	lockedOut := rules.Locked && s.principal == wire.Anonymous.Name
	if time.Now().After(s.ends) || passwordChanged || lockedOut {
		return nil, nil, Refuse(http.StatusUnauthorized, "these credentials have expired: log in again")
	}
	return &Caller{Principal: s.principal, Host: remote(r), ReadOnly: true, rules: rules, session: s}, secrets[signer], nil
}
