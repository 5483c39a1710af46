package ingest

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/group"
	"thermocline/ingest/wire"
)

// StreamsGroupDescribe v0 (KIP-1071): the topology, and members with their current and target
// tasks. A group of another type is GROUP_ID_NOT_FOUND here, as in Kafka.
func streamsGroupDescribeAPI(s *groupHandler) wire.API {
	return wire.Handle(wire.API{Key: 89, Name: "StreamsGroupDescribe", EntryBytes: 1536}, kmsg.NewPtrStreamsGroupDescribeRequest, s.handleStreamsGroupDescribe)
}

func (s *groupHandler) handleStreamsGroupDescribe(r *wire.Request, req *kmsg.StreamsGroupDescribeRequest) {
	if !takeTurn(r) {
		return
	}

	resp := kmsg.NewPtrStreamsGroupDescribeResponse()
	each := eachGroup[kmsg.StreamsGroupDescribeResponseGroup]{
		ask: func(one []string) kmsg.Request { return &kmsg.StreamsGroupDescribeRequest{Groups: one} },
		answer: func(from kmsg.Response) kmsg.StreamsGroupDescribeResponseGroup {
			g := from.(*kmsg.StreamsGroupDescribeResponse).Groups[0]
			if g.Topology != nil && topologyHasHiddenTopic(r, g.Topology) {
				return refusedStreamsGroup(g.Group, kerr.TopicAuthorizationFailed)
			}
			if req.IncludeAuthorizedOperations && g.ErrorCode == 0 {
				g.AuthorizedOperations = r.Operations(acl.Group(g.Group))
			}
			return g
		},
		refuse: refusedStreamsGroup,
		size: func(g *kmsg.StreamsGroupDescribeResponseGroup) int {
			return len((&kmsg.StreamsGroupDescribeResponse{Groups: []kmsg.StreamsGroupDescribeResponseGroup{*g}}).AppendTo(nil))
		},
	}
	each.finish(s, r, req.Groups, resp, &resp.Groups)
}

func refusedStreamsGroup(name string, k *kerr.Error) kmsg.StreamsGroupDescribeResponseGroup {
	g := group.ErrorResponse(&kmsg.StreamsGroupDescribeRequest{Groups: []string{name}}, k).(*kmsg.StreamsGroupDescribeResponse).Groups[0]
	g.ErrorMessage = whyNotDescribed(k)
	return g
}

func topologyHasHiddenTopic(r *wire.Request, t *kmsg.StreamsGroupDescribeResponseGroupTopology) bool {
	byName := func(topic string) bool { return hidden(r, topic) }
	internal := func(topic kmsg.TopicInfo) bool { return hidden(r, topic.Topic) }
	return slices.ContainsFunc(t.Subtopologies, func(s kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology) bool {
		return slices.ContainsFunc(s.SourceTopics, byName) || slices.ContainsFunc(s.RepartitionSinkTopics, byName) ||
			slices.ContainsFunc(s.RepartitionSourceTopics, internal) || slices.ContainsFunc(s.StateChangelogTopics, internal)
	})
}
