package group

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group/assign"
	"thermocline/ingest/group/topology"
)

// describe handles StreamsGroupDescribe.
func (c streams) describe(call *Call, r *kmsg.StreamsGroupDescribeRequest) {
	resp := kmsg.NewPtrStreamsGroupDescribeResponse()
	for _, name := range r.Groups {
		out := describedStreams(name)

		var cg *consumerGroup
		cg, out.ErrorCode, out.ErrorMessage = c.describedGroup(streamsKind, name)
		if cg != nil {
			out.State = cg.stateName()
			out.Epoch = cg.epoch
			out.AssignmentEpoch = cg.targetEpoch
			out.Topology = c.topics.describeTopology(cg.streams)
			for _, id := range cg.ids() {
				out.Members = append(out.Members, cg.streams.describeMember(cg.members[id], cg.target[id]))
			}
		}
		resp.Groups = append(resp.Groups, out)
	}
	c.reply(call, resp)
}

// describedStreams begins the description of a group, without a topology.
func describedStreams(name string) kmsg.StreamsGroupDescribeResponseGroup {
	out := kmsg.NewStreamsGroupDescribeResponseGroup()
	out.Group = name
	out.Topology = nil
	return out
}

// describeTopology has the internal topics' numbers of partitions once the topology can run.
func (v view) describeTopology(s *streamsGroup) *kmsg.StreamsGroupDescribeResponseGroupTopology {
	sized := func(topics []kmsg.TopicInfo) []kmsg.TopicInfo {
		if s.plan.Problem != topology.None {
			return topics
		}

		topics = slices.Clone(topics)
		for i := range topics {
			t, _ := v.Topic(topics[i].Topic)
			topics[i].NumPartitions = t.Partitions
		}
		return topics
	}

	out := &kmsg.StreamsGroupDescribeResponseGroupTopology{
		Epoch:         s.topology.Epoch,
		Subtopologies: []kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology{},
	}
	for i := range s.topology.Subtopologies {
		sub := &s.topology.Subtopologies[i]
		out.Subtopologies = append(out.Subtopologies, kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology{
			SubtopologyID:           sub.SubtopologyID,
			SourceTopics:            sub.SourceTopics,
			RepartitionSinkTopics:   sub.RepartitionSinkTopics,
			StateChangelogTopics:    sized(sub.StateChangelogTopics),
			RepartitionSourceTopics: sized(sub.RepartitionSourceTopics),
		})
	}
	return out
}

func (s *streamsGroup) describeMember(m *consumerMember, target assign.Assignment) kmsg.StreamsGroupDescribeResponseGroupMember {
	tasks := func(a assign.Assignment) kmsg.StreamsAssignment {
		return kmsg.StreamsAssignment{ActiveTasks: s.taskIDs(a, roleActive), StandbyTasks: s.taskIDs(a, roleStandby)}
	}

	out := kmsg.StreamsGroupDescribeResponseGroupMember{
		MemberID:         m.id,
		MemberEpoch:      m.epoch,
		RackID:           nilIfEmpty(m.rack),
		ClientID:         m.clientID,
		ClientHost:       m.clientHost,
		TopologyEpoch:    m.streams.topologyEpoch,
		ProcessID:        m.streams.process,
		Assignment:       tasks(assignmentOf(m.assigned)),
		TargetAssignment: tasks(target),
	}

	if e := m.streams.endpoint; e != nil {
		out.UserEndpoint = &kmsg.StreamsGroupDescribeResponseGroupMemberUserEndpoint{Host: e.host, Port: e.port}
	}
	for _, t := range m.streams.tags {
		out.ClientTags = append(out.ClientTags, kmsg.StreamsGroupDescribeResponseGroupMemberClientTag{Key: t.key, Value: t.value})
	}
	return out
}
