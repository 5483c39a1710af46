package wire

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/acl"
	"thermocline/ingest/audit"
)

// Sender is who has sent a request, and what they may do. It is fixed before the handler runs
// and holds nothing of the frame, so any goroutine may ask it for as long as it likes. It
// remembers no answer: each question goes to the authorizer.
type Sender struct {
	ClientID  string
	Principal Principal

	conn *conn
	api  *API
}

// ClientHost is the client's address, without its port.
func (s *Sender) ClientHost() string { return hostOf(s.conn.remote) }

// Remote is the client's address with its port, which tells its connections apart.
func (s *Sender) Remote() string { return s.conn.remote }

// Software is the name that the client's software has given itself (KIP-511); empty if
// none.
func (s *Sender) Software() string {
	if name := s.conn.software.Load(); name != nil {
		return *name
	}
	return ""
}

// Listener is the name of the listener that the request came by.
func (s *Sender) Listener() string { return s.conn.listener.Name }

// Who has sent the request.
func (s *Sender) Who() acl.Who { return acl.Who{Principal: s.Principal.Name, Host: s.ClientHost()} }

// Authorizer is the server's; nil where there is none.
func (s *Sender) Authorizer() *acl.Authorizer { return s.conn.srv.o.Authorizer }

// May tells whether the sender may do what he has asked for. A no goes into the audit log.
// Handlers ask before they look the resource up, so that a refusal says nothing of it.
func (s *Sender) May(op acl.Operation, on acl.Resource) bool {
	if s.Could(op, on) {
		return true
	}
	s.conn.srv.stats.denied.Add(1)
	s.Audit(audit.Event{Resource: on.String(), Detail: op.String(), Outcome: audit.Denied})
	return false
}

// Denied is May as the error that the client is told; nil if he may.
func (s *Sender) Denied(op acl.Operation, on acl.Resource) *kerr.Error {
	if s.May(op, on) {
		return nil
	}
	return on.Refusal()
}

// Could is May where a no refuses nothing: an entry is left out of a list, or another right
// does as well.
func (s *Sender) Could(op acl.Operation, on acl.Resource) bool {
	a := s.Authorizer()
	return a == nil || a.Allows(s.Who(), op, on)
}

// Operations are the sender's authorized operations on a resource (KIP-430).
func (s *Sender) Operations(on acl.Resource) int32 { return s.Authorizer().Operations(s.Who(), on) }

// Audit records events in the name of the request and its sender. What audit.Changes finds in
// request and answer is recorded without the handler.
func (s *Sender) Audit(events ...audit.Event) {
	for i := range events {
		e := &events[i]
		e.Principal, e.Host, e.Client, e.Action = s.Principal.Name, s.ClientHost(), s.ClientID, s.api.Name
	}
	s.conn.srv.o.Audit.Record(events...)
}
