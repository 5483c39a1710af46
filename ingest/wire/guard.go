package wire

import (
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
