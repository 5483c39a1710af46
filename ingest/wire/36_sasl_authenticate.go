package wire

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const saslAuthenticateKey = 36

// SaslAuthenticate v0-2.
//
// It carries one message of the mechanism each way. A failure is told, and then the
// connection ends. v1 adds how long the session lasts (KIP-368); it ends then for clients
// of v0 too.
func saslAuthenticateAPI() API {
	return Handle(API{Key: saslAuthenticateKey, Name: "SaslAuthenticate", Max: 2}, kmsg.NewPtrSASLAuthenticateRequest, handleSaslAuthenticate)
}

var errNoHandshake = errors.New("SaslAuthenticate without a login that SaslHandshake has begun")

func handleSaslAuthenticate(r *Request, req *kmsg.SASLAuthenticateRequest) {
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	if l := &r.conn.login; l.exchange == nil {
		resp.ErrorCode, resp.ErrorMessage = kerr.IllegalSaslState.Code, new(errNoHandshake.Error())
		if l.stranger() {
			l.refused = errNoHandshake
		}
	} else if reply, lifetime, err := r.conn.step(req.SASLAuthBytes); err != nil {
		resp.ErrorCode, resp.ErrorMessage = kerr.SaslAuthenticationFailed.Code, new("Authentication failed: "+err.Error())
	} else {
		resp.SASLAuthBytes, resp.SessionLifetimeMillis = reply, lifetime.Milliseconds()
	}
	r.Failed = resp.ErrorCode != 0
	r.Finish(resp)
}
