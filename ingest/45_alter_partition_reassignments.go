package ingest

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// AlterPartitionReassignments v0-1.
//
// A partition's replicas are those of its shard: it moves to one that is on the brokers asked for,
// and led by the first of them, which is made if need be. With a partition of __consumer_offsets
// moves its coordinator slot. Null replicas cancel a move that is not decided yet. v1 adds whether
// the number of replicas may change: here it never does, and a shorter list is filled up.
func alterPartitionReassignmentsAPI(s *topicHandler) wire.API {
	return wire.Handle(wire.API{Key: 45, Name: "AlterPartitionReassignments", Max: 1}, kmsg.NewPtrAlterPartitionAssignmentsRequest, s.handleAlterPartitionReassignments)
}

func (s *topicHandler) handleAlterPartitionReassignments(r *wire.Request, req *kmsg.AlterPartitionAssignmentsRequest) {
	resp := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	no := denied(r, acl.Alter, acl.Cluster)
	resp.ErrorCode, resp.ErrorMessage = code(no), message(no)
	r.GoFor(adminWait(req.TimeoutMillis), func(ctx context.Context) {
		for i := range req.Topics {
			rt := kmsg.NewAlterPartitionAssignmentsResponseTopic()
			rt.Topic = req.Topics[i].Topic
			errs := slices.Repeat([]error{no}, len(req.Topics[i].Partitions))
			if no == nil {
				errs = s.reassign(ctx, &req.Topics[i], r.Version == 0 || req.AllowReplicationFactorChange)
			}
			for j, err := range errs {
				rp := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
				rp.Partition, rp.ErrorCode, rp.ErrorMessage = req.Topics[i].Partitions[j].Partition, code(err), message(err)
				rt.Partitions = append(rt.Partitions, rp)
			}
			resp.Topics = append(resp.Topics, rt)
		}
		r.Finish(resp)
	})
}

// reassign asks for the moves of one topic's partitions with one write, and tells the fate of each.
// With fewer, a list need not name all replicas.
func (s *topicHandler) reassign(ctx context.Context, t *kmsg.AlterPartitionAssignmentsRequestTopic, fewer bool) []error {
	row, err := s.changes.FindTopic(ctx, t.Topic)
	errs := slices.Repeat([]error{err}, len(t.Partitions))
	if err != nil {
		return errs
	}
	place, shards, moves := backend.NewPlacement(s.cluster), s.knownShards(), map[int32]metadata.ShardID{}
	for i, p := range t.Partitions {
		if fewer {
			p.Replicas = filledUp(place, shards, row.ShardOf(p.Partition), p.Replicas)
		}
		var to metadata.ShardID
		if to, errs[i] = s.destination(ctx, place, row, p.Partition, p.Replicas); errs[i] == nil && to != row.Wanted[p.Partition] {
			moves[p.Partition] = to
		}
	}
	if len(moves) > 0 {
		err = s.changes.Relocate(ctx, row, moves)
	}
	for i := range errs {
		errs[i] = cmp.Or(errs[i], err)
	}
	return errs
}

// filledUp completes a list that names fewer replicas than a partition has. It prefers what
// moves least: the partition's own shard, another that exists, the partition's other replicas.
func filledUp(place *backend.Placement, shards []metadata.ShardID, own metadata.ShardID, list []int32) []int32 {
	current := place.Of(own).Replicas
	if len(list) == 0 || len(list) >= len(current) {
		return list
	}
	for _, id := range append([]metadata.ShardID{own}, shards...) {
		if replicas := place.Of(id).Replicas; among(list, replicas) && replicas[0] == list[0] {
			return replicas
		}
	}
	others := slices.DeleteFunc(slices.Clone(current), func(b int32) bool { return slices.Contains(list, b) })
	return slices.Concat(list, others)[:len(current)]
}

// undoesDecidedMove tells a request that the topic's row would take for a cancellation, although the partition has moved.
func undoesDecidedMove(place *backend.Placement, row *metadata.Topic, p int32, replicas []int32) bool {
	former := row.Stored().Shards[p]
	return former != row.Shards[p] && (replicas == nil || slices.Equal(replicas, place.Of(former).Replicas))
}

// destination is the shard that a partition is to move to; 0 if it is to stay.
func (s *topicHandler) destination(ctx context.Context, place *backend.Placement, row *metadata.Topic, p int32, replicas []int32) (metadata.ShardID, error) {
	switch {
	case row.ShardOf(p) == 0:
		return 0, refuse(kerr.UnknownTopicOrPartition, fmt.Sprintf("the topic has no partition %d", p))
	case replicas == nil && row.Wanted[p] == 0:
		return 0, refuse(kerr.NoReassignmentInProgress, "no reassignment is in progress")
	case undoesDecidedMove(place, row, p, replicas):
		return 0, refuse(kerr.ReassignmentInProgress, "the partition has just moved: reassign it when that is no longer listed as in progress")
	case replicas == nil || slices.Equal(replicas, place.Of(row.Shards[p]).Replicas):
		return 0, nil
	}
	brokers := make([]metadata.BrokerID, len(replicas))
	for i, id := range replicas {
		brokers[i] = metadata.BrokerID(id)
	}
	return s.changes.ShardOn(ctx, brokers)
}
