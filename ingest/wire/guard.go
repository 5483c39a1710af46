package wire

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/audit"
	"thermocline/ingest/quota"
)

// Guard is what requests are subject to. With the zero value everybody may do everything, as
// fast as he can, and nothing is written down.
type Guard struct {
	Authorizer *acl.Authorizer
	Quotas     *quota.Meter
	Audit      *audit.Log
}

// Who has sent the request.
func (r *Request) Who() acl.Who { return acl.Who{Principal: r.Principal.Name, Host: r.ClientHost()} }

// Authorizer is the server's; nil where there is none.
func (r *Request) Authorizer() *acl.Authorizer { return r.conn.srv.o.Authorizer }

// May tells whether the sender may do what he has asked for. A no goes into the audit log.
// Handlers ask before they look the resource up, so that a refusal says nothing of it.
func (r *Request) May(op acl.Operation, on acl.Resource) bool {
	if r.Could(op, on) {
		return true
	}
	r.conn.srv.stats.denied.Add(1)
	r.Audit(audit.Event{Resource: on.String(), Detail: op.String(), Outcome: audit.Denied})
	return false
}

// Denied is May as the error that the client is told; nil if he may.
func (r *Request) Denied(op acl.Operation, on acl.Resource) *kerr.Error {
	if r.May(op, on) {
		return nil
	}
	return on.Refusal()
}

// Could is May where a no refuses nothing: an entry is left out of a list, or another right
// does as well.
func (r *Request) Could(op acl.Operation, on acl.Resource) bool {
	a := r.Authorizer()
	return a == nil || a.Allows(r.Who(), op, on)
}

// Operations are the sender's authorized operations on a resource (KIP-430).
func (r *Request) Operations(on acl.Resource) int32 { return r.Authorizer().Operations(r.Who(), on) }

// Audit records events in the name of the request and its sender. What audit.Changes finds in
// request and answer is recorded without the handler.
func (r *Request) Audit(events ...audit.Event) {
	for i := range events {
		e := &events[i]
		e.Principal, e.Host, e.Client, e.Action = r.Principal.Name, r.ClientHost(), r.ClientID, r.api.Name
	}
	r.conn.srv.o.Audit.Record(events...)
}

// auditChanges records what the request has changed, once. Without an answer that is unknown.
func (r *Request) auditChanges(resp kmsg.Response) {
	if req := r.unaudited.Swap(nil); req != nil {
		r.Audit(audit.Changes(*req, resp)...)
	}
}

// auditLate is auditChanges on the writer, for what Finish has not answered: also when the
// client has gone, who must not get rid of his trace that way.
func (r *Request) auditLate() {
	if r.unaudited.Load() == nil {
		return
	}
	var resp kmsg.Response
	if r.later != nil {
		resp, r.later = r.later(), nil
		r.encode(resp)
	}
	r.auditChanges(resp)
}
