package ingest

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// OffsetDelete v0. Offsets of topics that the group reads at the moment stay
// (GROUP_SUBSCRIBED_TO_TOPIC).
func offsetDeleteAPI(s *groupHandler) wire.API {
	return wire.Handle(wire.API{Key: 47, Name: "OffsetDelete", Max: 0}, kmsg.NewPtrOffsetDeleteRequest, s.handleOffsetDelete)
}

func (s *groupHandler) handleOffsetDelete(r *wire.Request, req *kmsg.OffsetDeleteRequest) {
	known := *req
	known.Topics = nil
	var unknown []kmsg.OffsetDeleteResponseTopic
	for _, t := range req.Topics {
		row, err := s.TopicFor(r, acl.Read, t.Topic, metadata.TopicID{}, false)
		there, missing := deletable(t, row, err)
		if len(there.Partitions) > 0 || len(missing.Partitions) == 0 && err == nil {
			known.Topics = append(known.Topics, there)
		}
		if len(missing.Partitions) > 0 {
			unknown = append(unknown, missing)
		}
	}
	stop := abortWithConnection(r)
	s.callGroup(r, req.Group, &known, func(from kmsg.Response, k *kerr.Error) {
		stop()
		resp := kmsg.NewPtrOffsetDeleteResponse()
		if k != nil {
			resp.ErrorCode = k.Code
		} else {
			resp = from.(*kmsg.OffsetDeleteResponse)
		}
		if resp.ErrorCode == 0 {
			resp.Topics = joinDeleted(resp.Topics, unknown)
		}
		finishGroup(r, resp)
	})
}

// deletable parts a topic's partitions into those that exist, and the answers
// for those that do not; err is why the topic has no row.
func deletable(t kmsg.OffsetDeleteRequestTopic, row *metadata.Topic, err error) (there kmsg.OffsetDeleteRequestTopic, missing kmsg.OffsetDeleteResponseTopic) {
	partitions := 0
	if err == nil {
		partitions = len(row.Shards)
	}
	there.Topic, missing.Topic = t.Topic, t.Topic
	for _, p := range t.Partitions {
		if exists(p.Partition, partitions) {
			there.Partitions = append(there.Partitions, p)
			continue
		}
		missing.Partitions = append(missing.Partitions, kmsg.OffsetDeleteResponseTopicPartition{
			Partition: p.Partition, ErrorCode: cmp.Or(code(err), kerr.UnknownTopicOrPartition.Code),
		})
	}
	return there, missing
}

// joinDeleted adds answers, to a topic that has some already where there is one.
func joinDeleted(topics, more []kmsg.OffsetDeleteResponseTopic) []kmsg.OffsetDeleteResponseTopic {
	for _, m := range more {
		i := slices.IndexFunc(topics, func(t kmsg.OffsetDeleteResponseTopic) bool { return t.Topic == m.Topic })
		if i < 0 {
			topics = append(topics, m)
			continue
		}
		topics[i].Partitions = append(topics[i].Partitions, m.Partitions...)
	}
	return topics
}
