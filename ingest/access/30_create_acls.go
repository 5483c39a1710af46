package access

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
)

// CreateAcls v1-3. Answered once they are in force on this broker; the others follow as fast
// as their views. To create what is there succeeds.
func createACLsAPI(c *Control) wire.API {
	return wire.Handle(wire.API{Key: 30, Name: "CreateAcls", Min: 1, Max: 3, EntryBytes: 1536}, kmsg.NewPtrCreateACLsRequest, c.handleCreateACLs)
}

func (c *Control) handleCreateACLs(r *wire.Request, req *kmsg.CreateACLsRequest) {
	whole := c.admitACLs(r, acl.Alter, len(req.Creations))
	if whole.ok() {
		whole = atMost(rulesMax, c.Authorizer.Len()+len(req.Creations), "ACLs of the cluster")
	}
	r.GoFor(storeWait, func(ctx context.Context) {
		valid := map[acl.Rule]bool{}
		for _, creation := range req.Creations {
			if rule := acl.Created(creation); whole.ok() && rule.Check() == nil {
				valid[rule] = true
			}
		}
		failed := c.putRules(ctx, valid, true)
		resp := kmsg.NewPtrCreateACLsResponse()
		for _, creation := range req.Creations {
			rule := acl.Created(creation)
			o := cmp.Or(whole, invalid(rule.Check()), failed[rule])
			resp.Results = append(resp.Results, kmsg.CreateACLsResponseResult{ErrorCode: o.code, ErrorMessage: o.text})
		}
		r.Finish(resp)
	})
}
