package ingest

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
)

// ConsumerGroupDescribe v0-1 (KIP-848): members with their current and target
// assignments. A classic group is GROUP_ID_NOT_FOUND here, as in Kafka.
func consumerGroupDescribeAPI(s *groupHandler) wire.API {
	return wire.Handle(wire.API{Key: 69, Name: "ConsumerGroupDescribe", Max: 1, EntryBytes: 1536}, kmsg.NewPtrConsumerGroupDescribeRequest, s.handleConsumerGroupDescribe)
}

// sizeOfConsumers is about what a group takes in the answer.
func sizeOfConsumers(g *kmsg.ConsumerGroupDescribeResponseGroup) int {
	n := 0
	for i := range g.Members {
		m := &g.Members[i]
		n += 128 + len(m.MemberID) + len(m.ClientID)
		for _, t := range m.SubscribedTopics {
			n += 4 + len(t)
		}
		for _, a := range [2]*kmsg.Assignment{&m.Assignment, &m.TargetAssignment} {
			for j := range a.TopicPartitions {
				n += 32 + len(a.TopicPartitions[j].Topic) + 4*len(a.TopicPartitions[j].Partitions)
			}
		}
	}
	return n
}

func (s *groupHandler) handleConsumerGroupDescribe(r *wire.Request, req *kmsg.ConsumerGroupDescribeRequest) {
	if !takeTurn(r) {
		return
	}
	resp := kmsg.NewPtrConsumerGroupDescribeResponse()
	each := eachGroup[kmsg.ConsumerGroupDescribeResponseGroup]{
		ask: func(one []string) kmsg.Request {
			ask := kmsg.NewPtrConsumerGroupDescribeRequest()
			ask.Groups, ask.IncludeAuthorizedOperations = one, req.IncludeAuthorizedOperations
			return ask
		},
		answer: func(from kmsg.Response) kmsg.ConsumerGroupDescribeResponseGroup {
			g := from.(*kmsg.ConsumerGroupDescribeResponse).Groups[0]
			if hasHiddenTopic(r, &g) {
				no := kmsg.NewConsumerGroupDescribeResponseGroup()
				no.Group, no.ErrorCode = g.Group, kerr.TopicAuthorizationFailed.Code
				no.ErrorMessage = new("the group reads topics that the client may not describe")
				return no
			}
			if req.IncludeAuthorizedOperations && g.ErrorCode == 0 {
				g.AuthorizedOperations = r.Operations(acl.Group(g.Group))
			}
			return g
		},
		refuse: func(group string, k *kerr.Error) kmsg.ConsumerGroupDescribeResponseGroup {
			g := kmsg.NewConsumerGroupDescribeResponseGroup()
			g.Group, g.ErrorCode = group, k.Code
			return g
		},
		size: sizeOfConsumers,
	}
	each.finish(s, r, req.Groups, resp, &resp.Groups)
}

// hasHiddenTopic tells whether a group's assignments name a topic that the client may not see.
func hasHiddenTopic(r *wire.Request, g *kmsg.ConsumerGroupDescribeResponseGroup) bool {
	isHidden := func(t kmsg.AssignmentTopicPartition) bool { return hidden(r, t.Topic) }
	return slices.ContainsFunc(g.Members, func(m kmsg.ConsumerGroupDescribeResponseGroupMember) bool {
		return slices.ContainsFunc(m.Assignment.TopicPartitions, isHidden) || slices.ContainsFunc(m.TargetAssignment.TopicPartitions, isHidden)
	})
}
