package ingest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/group"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/wire"
)

// Coordinators runs the coordinators of the slots that this broker leads.
type Coordinators interface {
	// Submit hands a call to the coordinator of the group's slot, without
	// blocking. Nil: Reply will be called exactly once. Else the reason why
	// not, and Reply is never called: kerr.NotCoordinator,
	// kerr.CoordinatorLoadInProgress or kerr.CoordinatorNotAvailable.
	Submit(groupID string, c group.Call) *kerr.Error
	// Slots lists the slots whose coordinators work here, in order.
	Slots() []uint32
	// SubmitSlot is Submit for a slot: ListGroups asks all of them.
	SubmitSlot(slot uint32, c group.Call) *kerr.Error
}

// groupHandler carries requests about groups to their coordinators. Topics that a
// request names by id, or that do not exist, are seen to here.
type groupHandler struct {
	*partitions
	coordinators Coordinators
	// hasShareState tells whether all brokers know share groups and Streams groups.
	hasShareState func() bool
}

// callGroup hands req to the group's coordinator, if the client may ask it; answer gets its
// response, or the reason why there is none, on any goroutine and exactly once. The
// request's frame is held meanwhile, so that what is not worked on yet stays
// within the byte budget.
func (s *groupHandler) callGroup(r *wire.Request, groupID string, req kmsg.Request, answer func(kmsg.Response, *kerr.Error)) {
	req.SetVersion(r.Version)
	if needsShareState(req) && !s.hasShareState() {
		answer(nil, kerr.UnsupportedVersion)
		return
	}
	if k := r.Denied(groupOperation(req), acl.Group(groupID)); k != nil {
		answer(nil, k)
		return
	}
	if groupOperation(req) != acl.Describe && backend.Closed(s.Partitions) != nil {
		answer(nil, kerr.CoordinatorNotAvailable)
		return
	}
	c := groupCall(r, req, func(resp kmsg.Response) { answer(resp, nil) })
	if k := s.coordinators.Submit(groupID, c); k != nil {
		r.Release()
		answer(nil, k)
	}
}

// groupCall holds the frame until reply is called, or the call waits for members: they
// may take minutes, and other requests need the room.
func groupCall(r *wire.Request, req kmsg.Request, reply func(kmsg.Response)) group.Call {
	r.Hold()
	release := sync.OnceFunc(r.Release)
	return group.Call{
		Taken: release, Sight: sightOf(r),
		Request: req, ClientID: r.ClientID, ClientHost: "/" + r.ClientHost(), Done: r.Context().Done(),
		Reply: func(resp kmsg.Response) {
			release()
			reply(resp)
		},
	}
}

// callOneGroup is callGroup for requests that are answered by the
// coordinator's own response.
func (s *groupHandler) callOneGroup(r *wire.Request, groupID string, req kmsg.Request) {
	stop := abortWithConnection(r)
	s.callGroup(r, groupID, req, func(resp kmsg.Response, k *kerr.Error) {
		stop()
		if k != nil {
			resp = group.ErrorResponse(req, k)
		}
		finishGroup(r, resp)
	})
}

// abortWithConnection gives a request up when its connection ends: a member
// may wait in a join for minutes, and its client may be gone.
func abortWithConnection(r *wire.Request) (stop func() bool) {
	return context.AfterFunc(r.Context(), func() { r.Abort(r.Context().Err()) })
}

// takeTurn waits until few enough requests of the connection that read groups are
// unanswered or on their way out; false: it has ended. Coordinators answer one
// after the other, and others want to know something, too.
func takeTurn(r *wire.Request) bool {
	r.Waiting()
	asking := clientOf(r).asking
	select {
	case asking <- struct{}{}:
		r.Gone(func() { <-asking })
		return true
	case <-r.Context().Done():
		r.Abort(r.Context().Err())
		return false
	}
}

// finishGroup answers; the connection's writer encodes, not the coordinator.
func finishGroup(r *wire.Request, resp kmsg.Response) {
	r.FinishLater(func() kmsg.Response { return resp })
}

// eachGroup is how a request is answered that names many groups: the coordinator of
// each is asked for it alone, and its answer is one G.
type eachGroup[G any] struct {
	ask    func(one []string) kmsg.Request
	answer func(from kmsg.Response) G
	refuse func(group string, k *kerr.Error) G
	// size is about what a G takes in the answer, within maxGroupsAnswer; nil: little.
	size func(g *G) int
	// refused has the groups whose coordinators are not to be asked, and why.
	refused map[string]*kerr.Error
}

// finish answers r with resp, of which all is a part, once every coordinator has
// answered. Each group has its own place, so that they keep the request's order. It
// returns at once.
func (e *eachGroup[G]) finish(s *groupHandler, r *wire.Request, named []string, resp kmsg.Response, all *[]G) {
	groups := uniqueGroups(named)
	if len(groups) > maxGroupsPerRequest {
		r.Abort(tooMany("groups", len(groups), maxGroupsPerRequest))
		return
	}
	*all = make([]G, len(groups))
	size := answerSize{to: r}
	stop := abortWithConnection(r)
	left := newCountdown(len(groups), func() {
		stop()
		finishGroup(r, resp)
	})
	for i, g := range groups {
		if k := e.refused[g]; k != nil {
			(*all)[i] = e.refuse(g, k)
			left.one()
			continue
		}
		s.callGroup(r, g, e.ask(groups[i:i+1]), func(from kmsg.Response, k *kerr.Error) {
			to := &(*all)[i]
			if k == nil {
				if *to = e.answer(from); e.size != nil && !size.add(e.size(to)) {
					k = kerr.InvalidRequest
				}
			}
			if k != nil {
				*to = e.refuse(g, k)
			}
			left.one()
		})
	}
}

// answerSize sums up what several groups' answers take in one; they come from
// several goroutines.
type answerSize struct {
	to    interface{ Announce(bytes int) } // the request
	bytes atomic.Int64
}

// add tells whether a part still fits (maxGroupsAnswer). One that does not is
// answered with INVALID_REQUEST: who asks may ask for fewer groups at a time.
func (a *answerSize) add(bytes int) bool {
	if a.bytes.Add(int64(bytes)) <= maxGroupsAnswer {
		a.to.Announce(bytes)
		return true
	}
	a.bytes.Add(-int64(bytes))
	return false
}

// uniqueGroups returns the groups without repetitions, in order.
func uniqueGroups(groups []string) []string {
	seen := make(map[string]bool, len(groups))
	return slices.DeleteFunc(slices.Clone(groups), func(g string) bool {
		if seen[g] {
			return true
		}
		seen[g] = true
		return false
	})
}

// tooMany is why a connection is closed that asks for more than a limit.
func tooMany(what string, found, limit int) error {
	return fmt.Errorf("%s: expected at most %d, found %d", what, limit, found)
}
