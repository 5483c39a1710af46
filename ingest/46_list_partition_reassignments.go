package ingest

import (
	"encoding/json"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/metadata/controller"
)

// ListPartitionReassignments v0: the partitions that are to move to another shard, and those of
// shards that are changing their brokers. Null topics mean all. A request with controller.ReportTag
// is told more, for `thermocline cluster`.
func listPartitionReassignmentsAPI(s *topicHandler) wire.API {
	return wire.Handle(wire.API{Key: 46, Name: "ListPartitionReassignments"}, kmsg.NewPtrListPartitionReassignmentsRequest, s.handleListPartitionReassignments)
}

func (s *topicHandler) handleListPartitionReassignments(r *wire.Request, req *kmsg.ListPartitionReassignmentsRequest) {
	resp := kmsg.NewPtrListPartitionReassignmentsResponse()
	if no := denied(r, acl.Describe, acl.Cluster); no != nil {
		resp.ErrorCode, resp.ErrorMessage = code(no), message(no)
		r.Finish(resp)
		return
	}
	asked := map[string][]int32{}
	for _, t := range req.Topics {
		asked[t.Topic] = append(asked[t.Topic], t.Partitions...)
	}
	place := backend.NewPlacement(s.cluster)
	for _, row := range s.sortedTopics() {
		rt := kmsg.NewListPartitionReassignmentsResponseTopic()
		rt.Topic = row.Name
		numbers := slices.Sorted(slices.Values(asked[row.Name]))
		for p := range int32(len(row.Shards)) {
			if _, named := slices.BinarySearch(numbers, p); !named && req.Topics != nil {
				continue
			}
			if target := s.targetOf(place, row, p); target != nil {
				rt.Partitions = append(rt.Partitions, reassignment(p, place.Of(row.Shards[p]).Replicas, target))
			}
		}
		if len(rt.Partitions) > 0 {
			resp.Topics = append(resp.Topics, rt)
		}
	}
	req.UnknownTags.Each(func(tag uint32, _ []byte) {
		if tag != controller.ReportTag {
			return
		}
		if report, ok := s.changes.Report(); ok {
			encoded, _ := json.Marshal(report) // plain data: it cannot fail
			resp.UnknownTags.Set(tag, encoded)
		}
	})
	r.Finish(resp)
}

// targetOf lists the brokers that a partition is on its way to; nil if it stays.
func (s *topicHandler) targetOf(place *backend.Placement, row *metadata.Topic, p int32) (brokers []int32) {
	if to, moves := row.Wanted[p]; moves {
		return place.Of(to).Replicas
	}
	if own, _ := s.cluster.Shard(row.Shards[p]); own.Replacing != nil {
		for _, r := range own.Target() {
			brokers = append(brokers, int32(r.Broker))
		}
	}
	return brokers
}

// reassignment tells of a move as Kafka does: its replicas are the target's, then those that go.
func reassignment(p int32, now, target []int32) kmsg.ListPartitionReassignmentsResponseTopicPartition {
	without := func(list, others []int32) []int32 {
		return slices.DeleteFunc(slices.Clone(list), func(b int32) bool { return slices.Contains(others, b) })
	}
	rp := kmsg.NewListPartitionReassignmentsResponseTopicPartition()
	rp.Partition, rp.AddingReplicas, rp.RemovingReplicas = p, without(target, now), without(now, target)
	rp.Replicas = slices.Concat(target, rp.RemovingReplicas)
	return rp
}
