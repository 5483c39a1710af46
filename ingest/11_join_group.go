package ingest

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
)

// JoinGroup v0-9.
//
// Answered when the generation begins: until then the request keeps its place
// in its connection's answers. v4 demands a member id (KIP-394), v5 has static
// members (KIP-345), v9 tells the leader that no assignment is wanted.
func joinGroupAPI(s *groupHandler) wire.API {
	return wire.Handle(wire.API{Key: 11, Name: "JoinGroup", Max: 9}, kmsg.NewPtrJoinGroupRequest, s.handleJoinGroup)
}

func (s *groupHandler) handleJoinGroup(r *wire.Request, req *kmsg.JoinGroupRequest) {
	if !r.Could(acl.Read, acl.Group(req.Group)) {
		req.MemberID = "" // Kafka's refusal names none
	}
	for i := range req.Protocols { // bytes of the frame, which the coordinator keeps
		req.Protocols[i].Metadata = slices.Clone(req.Protocols[i].Metadata)
	}
	// Its coordinator takes in the others as well, which need room meanwhile: decoding
	// may have made more of it than this, but has not.
	r.Shrink(r.Size + len(req.Protocols)*protocolBytes)
	s.callOneGroup(r, req.Group, req)
}
