package ingest

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
)

// DescribeGroups v0-6. A group that is not known is Dead without an error up
// to v5, and GROUP_ID_NOT_FOUND from v6 on (KIP-1043).
func describeGroupsAPI(s *groupHandler) wire.API {
	return wire.Handle(wire.API{Key: 15, Name: "DescribeGroups", Max: 6, EntryBytes: 1536}, kmsg.NewPtrDescribeGroupsRequest, s.handleDescribeGroups)
}

// sizeOfMembers is about what a group takes in the answer.
func sizeOfMembers(g *kmsg.DescribeGroupsResponseGroup) int {
	n := 0
	for i := range g.Members {
		m := &g.Members[i]
		n += 64 + len(m.MemberID) + len(m.ClientID) + len(m.ProtocolMetadata) + len(m.MemberAssignment)
	}
	return n
}

func (s *groupHandler) handleDescribeGroups(r *wire.Request, req *kmsg.DescribeGroupsRequest) {
	if !takeTurn(r) {
		return
	}
	resp := kmsg.NewPtrDescribeGroupsResponse()
	each := eachGroup[kmsg.DescribeGroupsResponseGroup]{
		ask: func(one []string) kmsg.Request {
			ask := kmsg.NewPtrDescribeGroupsRequest()
			ask.Groups, ask.IncludeAuthorizedOperations = one, req.IncludeAuthorizedOperations
			return ask
		},
		answer: func(from kmsg.Response) kmsg.DescribeGroupsResponseGroup {
			g := from.(*kmsg.DescribeGroupsResponse).Groups[0]
			if req.IncludeAuthorizedOperations && g.ErrorCode == 0 {
				g.AuthorizedOperations = r.Operations(acl.Group(g.Group))
			}
			return g
		},
		refuse: func(group string, k *kerr.Error) kmsg.DescribeGroupsResponseGroup {
			g := kmsg.NewDescribeGroupsResponseGroup()
			g.Group, g.ErrorCode = group, k.Code
			return g
		},
		size: sizeOfMembers,
	}
	each.finish(s, r, req.Groups, resp, &resp.Groups)
}
