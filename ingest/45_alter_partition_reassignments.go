package ingest

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
)

// AlterPartitionReassignments v0-1.
//
// A partition's replicas are those of its shard, which the cluster places.
// What a request asks for is accepted when it is so already, in any order;
// anything else is INVALID_REPLICA_ASSIGNMENT. Null replicas cancel a
// reassignment: there never is one. v1 adds whether the number of replicas may
// change.
func alterPartitionReassignmentsAPI(s *topicHandler) wire.API {
	return wire.Handle(wire.API{Key: 45, Name: "AlterPartitionReassignments", Max: 1}, kmsg.NewPtrAlterPartitionAssignmentsRequest, s.handleAlterPartitionReassignments)
}

func (s *topicHandler) handleAlterPartitionReassignments(r *wire.Request, req *kmsg.AlterPartitionAssignmentsRequest) {
	resp := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	no := denied(r, acl.Alter, acl.Cluster)
	resp.ErrorCode, resp.ErrorMessage = code(no), message(no)
	place := newPlacement(s.cluster)
	for i := range req.Topics {
		t := &req.Topics[i]
		rt := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		rt.Topic = t.Topic
		for _, p := range t.Partitions {
			err := no
			if err == nil {
				err = s.reassign(place, t.Topic, p.Partition, p.Replicas)
			}
			rp := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			rp.Partition, rp.ErrorCode, rp.ErrorMessage = p.Partition, code(err), message(err)
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	r.Finish(resp)
}

func (s *topicHandler) reassign(place *placement, topic string, p int32, replicas []int32) error {
	id, err := s.shardOf(topic, p)
	if err != nil {
		return err
	}
	if replicas == nil {
		return refuse(kerr.NoReassignmentInProgress, "no reassignment is in progress")
	}
	now := slices.Sorted(slices.Values(place.of(id).replicas))
	if !slices.Equal(slices.Sorted(slices.Values(replicas)), now) {
		return refuse(kerr.InvalidReplicaAssignment,
			fmt.Sprintf("expected the replicas of the partition's shard, %v, found %v: replicas are placed per shard, by the cluster", now, replicas))
	}
	return nil
}
