package access

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// DeleteAcls v1-3. Filters select from what the metadata store has, not this broker's view: a
// right that was given through another broker just now is taken away, too.
func deleteACLsAPI(c *Control) wire.API {
	return wire.Handle(wire.API{Key: 31, Name: "DeleteAcls", Min: 1, Max: 3}, kmsg.NewPtrDeleteACLsRequest, c.handleDeleteACLs)
}

func (c *Control) handleDeleteACLs(r *wire.Request, req *kmsg.DeleteACLsRequest) {
	whole := c.admitACLs(r, acl.Alter, len(req.Filters))
	r.GoFor(storeWait, func(ctx context.Context) {
		var all *acl.Authorizer
		if whole.ok() {
			all, whole = c.storedRules(ctx)
		}
		resp := kmsg.NewPtrDeleteACLsResponse()
		selected, listed := map[acl.Rule]bool{}, 0
		for _, f := range req.Filters {
			filter := acl.FilterOf(f)
			o := cmp.Or(whole, invalid(filter.Check()), stored(ctx.Err()), atMost(rulesMax, listed, "ACLs that earlier filters select"))
			result := kmsg.DeleteACLsResponseResult{ErrorCode: o.code, ErrorMessage: o.text}
			if o.ok() {
				for _, rule := range all.Rules(filter) {
					selected[rule] = true
					result.MatchingACLs = append(result.MatchingACLs, matching(rule))
				}
			}
			resp.Results, listed = append(resp.Results, result), listed+len(result.MatchingACLs)
		}
		failed := c.putRules(ctx, selected, false)
		for _, result := range resp.Results {
			for i := range result.MatchingACLs {
				m := &result.MatchingACLs[i]
				o := failed[acl.Deleted(*m)]
				m.ErrorCode, m.ErrorMessage = o.code, o.text
			}
		}
		r.Finish(resp)
	})
}

func (c *Control) storedRules(ctx context.Context) (*acl.Authorizer, outcome) {
	rows, err := metadata.ListConfigs(ctx, c.o.Store, metadata.ACLConfig)
	all := acl.New(acl.Options{})
	for _, row := range rows {
		all.Add(ruleOf(row))
	}
	return all, stored(err)
}

func matching(r acl.Rule) kmsg.DeleteACLsResponseResultMatchingACL {
	return kmsg.DeleteACLsResponseResultMatchingACL{
		ResourceType: r.Resource.Type, ResourceName: r.Resource.Name, ResourcePatternType: r.Pattern,
		Principal: r.Principal, Host: r.Host, Operation: r.Operation, PermissionType: r.Permission,
	}
}
