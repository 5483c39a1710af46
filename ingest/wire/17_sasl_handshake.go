package wire

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const saslHandshakeKey = 17

// SaslHandshake v0-1.
//
// It chooses the mechanism, whose messages follow bare after v0, and in SaslAuthenticate
// after v1 (KIP-152). A session that expires is renewed by another v1 with the same
// mechanism (KIP-368). Where no login is wanted the answer is ILLEGAL_SASL_STATE, and the
// connection stays; after any other error it ends.
func saslHandshakeAPI() API {
	return Handle(API{Key: saslHandshakeKey, Name: "SaslHandshake", Max: 1}, kmsg.NewPtrSASLHandshakeRequest, handleSaslHandshake)
}

func handleSaslHandshake(r *Request, req *kmsg.SASLHandshakeRequest) {
	resp := kmsg.NewPtrSASLHandshakeResponse()
	l, on := &r.conn.login, r.conn.listener
	switch {
	case !l.stranger() && (l.expires.IsZero() || r.Version == 0):
		resp.ErrorCode = kerr.IllegalSaslState.Code
	case l.exchange != nil:
		resp.ErrorCode, l.refused = kerr.IllegalSaslState.Code, errors.New("SaslHandshake in the middle of a login")
	default:
		if resp.SupportedMechanisms = on.SASL.Mechanisms(); !l.stranger() {
			resp.SupportedMechanisms = []string{l.mechanism}
		}
		if !slices.Contains(resp.SupportedMechanisms, req.Mechanism) {
			resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
			l.refused = fmt.Errorf("SASL mechanism on listener %s: expected one of %v, found %.20q", on.Name, resp.SupportedMechanisms, req.Mechanism)
			break
		}
		l.mechanism, l.bare = req.Mechanism, r.Version == 0
		l.exchange = on.SASL.Begin(l.mechanism, r.ClientHost())
	}
	r.Failed = resp.ErrorCode != 0
	r.Finish(resp)
}
