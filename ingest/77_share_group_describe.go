package ingest

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
)

// ShareGroupDescribe v1 (KIP-932): members with their partitions. A group of another type is
// GROUP_ID_NOT_FOUND here, as in Kafka.
func shareGroupDescribeAPI(s *groupHandler) wire.API {
	return wire.Handle(wire.API{Key: 77, Name: "ShareGroupDescribe", Min: 1, Max: 1, EntryBytes: 1536}, kmsg.NewPtrShareGroupDescribeRequest, s.handleShareGroupDescribe)
}

func (s *groupHandler) handleShareGroupDescribe(r *wire.Request, req *kmsg.ShareGroupDescribeRequest) {
	if !takeTurn(r) {
		return
	}

	resp := kmsg.NewPtrShareGroupDescribeResponse()
	each := eachGroup[kmsg.ShareGroupDescribeResponseGroup]{
		ask: func(one []string) kmsg.Request { return &kmsg.ShareGroupDescribeRequest{GroupIDs: one} },
		answer: func(from kmsg.Response) kmsg.ShareGroupDescribeResponseGroup {
			g := from.(*kmsg.ShareGroupDescribeResponse).Groups[0]
			if sharesHiddenTopic(r, &g) {
				return refusedShareGroup(g.GroupID, kerr.TopicAuthorizationFailed)
			}
			if req.IncludeAuthorizedOperations && g.ErrorCode == 0 {
				g.AuthorizedOperations = r.Operations(acl.Group(g.GroupID))
			}
			return g
		},
		refuse: refusedShareGroup,
		size:   sizeOfShareGroup,
	}
	each.finish(s, r, req.GroupIDs, resp, &resp.Groups)
}

func refusedShareGroup(group string, k *kerr.Error) kmsg.ShareGroupDescribeResponseGroup {
	g := kmsg.NewShareGroupDescribeResponseGroup()
	g.GroupID = group
	g.ErrorCode = k.Code
	g.ErrorMessage = whyNotDescribed(k)
	return g
}

// whyNotDescribed is the message for a share or Streams group whose description is refused.
func whyNotDescribed(k *kerr.Error) *string {
	switch k {
	case kerr.UnsupportedVersion:
		return new(notYetShareState)
	case kerr.TopicAuthorizationFailed:
		return new("the group uses topics that the client may not describe")
	}
	return nil
}

func sharesHiddenTopic(r *wire.Request, g *kmsg.ShareGroupDescribeResponseGroup) bool {
	for i := range g.Members {
		for _, t := range g.Members[i].Assignment.TopicPartitions {
			if hidden(r, t.Topic) {
				return true
			}
		}
	}
	return false
}

// sizeOfShareGroup is about what a group takes in the response.
func sizeOfShareGroup(g *kmsg.ShareGroupDescribeResponseGroup) int {
	// These cover the lengths and the fields of fixed size.
	const memberBytes, nameBytes, topicBytes, partitionBytes = 128, 4, 32, 4

	n := 0
	for i := range g.Members {
		m := &g.Members[i]
		n += memberBytes + len(m.MemberID) + len(m.ClientID)
		for _, t := range m.SubscribedTopicNames {
			n += nameBytes + len(t)
		}
		for _, t := range m.Assignment.TopicPartitions {
			n += topicBytes + len(t.Topic) + partitionBytes*len(t.Partitions)
		}
	}
	return n
}
