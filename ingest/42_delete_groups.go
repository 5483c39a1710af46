package ingest

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/wire"
)

// DeleteGroups v0-2. Only a group without members goes (NON_EMPTY_GROUP).
func deleteGroupsAPI(s *shareHandler) wire.API {
	return wire.Handle(wire.API{Key: 42, Name: "DeleteGroups", Max: 2, EntryBytes: 3072}, kmsg.NewPtrDeleteGroupsRequest, s.handleDeleteGroups)
}

func (s *shareHandler) handleDeleteGroups(r *wire.Request, req *kmsg.DeleteGroupsRequest) {
	groups := uniqueGroups(req.Groups)
	if len(groups) > maxGroupsPerRequest || !s.hasShareState() {
		s.deleteGroups(r, req, nil)
		return
	}
	r.GoFor(shareOffsetsWait, func(ctx context.Context) {
		refused := s.emptyShareGroups(ctx, r, groups)
		if err := r.Context().Err(); err != nil {
			r.Abort(err)
			return
		}
		s.deleteGroups(r, req, refused)
	})
}

func (s *groupHandler) deleteGroups(r *wire.Request, req *kmsg.DeleteGroupsRequest, refused map[string]*kerr.Error) {
	resp := kmsg.NewPtrDeleteGroupsResponse()
	each := eachGroup[kmsg.DeleteGroupsResponseGroup]{
		refused: refused,
		ask: func(one []string) kmsg.Request {
			ask := kmsg.NewPtrDeleteGroupsRequest()
			ask.Groups = one
			return ask
		},
		answer: func(from kmsg.Response) kmsg.DeleteGroupsResponseGroup {
			return from.(*kmsg.DeleteGroupsResponse).Groups[0]
		},
		refuse: func(group string, k *kerr.Error) kmsg.DeleteGroupsResponseGroup {
			g := kmsg.NewDeleteGroupsResponseGroup()
			g.Group, g.ErrorCode = group, k.Code
			return g
		},
	}
	each.finish(s, r, req.Groups, resp, &resp.Groups)
}
