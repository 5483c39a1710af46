package access

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
)

// DescribeAcls v1-3: the ACLs in force on this broker that a filter selects. Without an
// authorizer all requests about ACLs are answered SECURITY_DISABLED.
func describeACLsAPI(c *Control) wire.API {
	return wire.Handle(wire.API{Key: 29, Name: "DescribeAcls", Min: 1, Max: 3}, kmsg.NewPtrDescribeACLsRequest, c.handleDescribeACLs)
}

func (c *Control) handleDescribeACLs(r *wire.Request, req *kmsg.DescribeACLsRequest) {
	resp := kmsg.NewPtrDescribeACLsResponse()
	filter := acl.FilterOf(kmsg.DeleteACLsRequestFilter{
		ResourceType: req.ResourceType, ResourceName: req.ResourceName, ResourcePatternType: req.ResourcePatternType,
		Principal: req.Principal, Host: req.Host, Operation: req.Operation, PermissionType: req.PermissionType,
	})
	if no := cmp.Or(c.admitACLs(r, acl.Describe, 1), invalid(filter.Check())); !no.ok() {
		resp.ErrorCode, resp.ErrorMessage = no.code, no.text
		r.Finish(resp)
		return
	}
	if err := r.Expect(c.Authorizer.Len() * describedBytes); err != nil {
		r.Abort(err)
		return
	}
	var last acl.Rule
	for _, rule := range c.Authorizer.Rules(filter) {
		if rule.Resource != last.Resource || rule.Pattern != last.Pattern {
			resp.Resources = append(resp.Resources, kmsg.DescribeACLsResponseResource{ResourceType: rule.Resource.Type, ResourceName: rule.Resource.Name, ResourcePatternType: rule.Pattern})
		}
		to := &resp.Resources[len(resp.Resources)-1]
		to.ACLs = append(to.ACLs, kmsg.DescribeACLsResponseResourceACL{Principal: rule.Principal, Host: rule.Host, Operation: rule.Operation, PermissionType: rule.Permission})
		last = rule
	}
	r.Finish(resp)
}
