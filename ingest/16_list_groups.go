package ingest

import (
	"cmp"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
)

// ListGroups v0-5. Each broker lists the groups that it coordinates; clients
// ask all brokers. Filters by state from v4 on (KIP-518), by type from v5 on
// (KIP-848).
func listGroupsAPI(s *groupHandler) wire.API {
	return wire.Handle(wire.API{Key: 16, Name: "ListGroups", Max: 5}, kmsg.NewPtrListGroupsRequest, s.handleListGroups)
}

func (s *groupHandler) handleListGroups(r *wire.Request, req *kmsg.ListGroupsRequest) {
	if !takeTurn(r) {
		return
	}
	resp := kmsg.NewPtrListGroupsResponse()
	if max(len(req.StatesFilter), len(req.TypesFilter)) > maxFilterNames {
		resp.ErrorCode = kerr.InvalidRequest.Code
		r.Finish(resp)
		return
	}
	var mu sync.Mutex // the slots answer from goroutines of their own
	slots := s.coordinators.Slots()
	listed := trackListedSlots(len(s.cluster.CoordinatorSlots()), &req.UnknownTags, &resp.UnknownTags)
	stop := abortWithConnection(r)
	left := newCountdown(len(slots), func() {
		stop()
		r.FinishLater(func() kmsg.Response { // the connection's writer sorts out, no coordinator
			if !r.Could(acl.Describe, acl.Cluster) {
				resp.Groups = slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return !r.Could(acl.Describe, acl.Group(g.Group)) })
			}
			slices.SortFunc(resp.Groups, func(a, b kmsg.ListGroupsResponseGroup) int { return cmp.Compare(a.Group, b.Group) })
			return resp
		})
	})
	for _, slot := range slots {
		one := *req
		c := groupCall(r, &one, func(from kmsg.Response) {
			l := from.(*kmsg.ListGroupsResponse)
			r.Announce(len(l.Groups) * listedBytes)
			mu.Lock()
			resp.Groups = append(resp.Groups, l.Groups...)
			resp.ErrorCode = max(resp.ErrorCode, listError(l.ErrorCode))
			listed.add(slot)
			mu.Unlock()
			left.one()
		})
		k := s.coordinators.SubmitSlot(slot, c)
		if k == nil {
			continue
		}
		r.Release()
		// A slot that has just moved away is another broker's to list.
		if k.Code != kerr.NotCoordinator.Code {
			mu.Lock()
			resp.ErrorCode = k.Code
			mu.Unlock()
		}
		left.one()
	}
}

// listError is what one slot's error makes of a list. One that has left while it was asked has
// the client ask again: at NOT_COORDINATOR Java's gives up.
func listError(code int16) int16 {
	if code == kerr.NotCoordinator.Code {
		return kerr.CoordinatorLoadInProgress.Code
	}
	return code
}
