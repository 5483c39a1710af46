package ingest

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// DescribeTopicPartitions v0 (KIP-966).
//
// Topics come in order of their names, at most max.request.partition.size.limit
// partitions in one answer; the cursor says where the next one goes on. There
// is no list of eligible leaders beside the replicas: Raft elects, so that it
// is empty.
func describeTopicPartitionsAPI(s *topicHandler) wire.API {
	return wire.Handle(wire.API{Key: 75, Name: "DescribeTopicPartitions"}, kmsg.NewPtrDescribeTopicPartitionsRequest, s.handleDescribeTopicPartitions)
}

func (s *topicHandler) handleDescribeTopicPartitions(r *wire.Request, req *kmsg.DescribeTopicPartitionsRequest) {
	resp := kmsg.NewPtrDescribeTopicPartitionsResponse()
	names, err := s.namesFrom(r, req)
	if err != nil {
		for _, t := range req.Topics {
			dt := kmsg.NewDescribeTopicPartitionsResponseTopic()
			name := t.Topic
			dt.Topic, dt.ErrorCode = &name, code(err)
			resp.Topics = append(resp.Topics, dt)
		}
		r.Finish(resp)
		return
	}
	room := int(max(1, min(int64(req.ResponsePartitionLimit), s.settings().Int("max.request.partition.size.limit"))))
	d := partitionDescriber{srv: s, r: r, place: backend.NewPlacement(s.On(r.Listener())), resp: resp, room: room}
	var forbidden []kmsg.DescribeTopicPartitionsResponseTopic // they take no room
	names = slices.DeleteFunc(names, func(name string) bool {
		k := r.Denied(acl.Describe, acl.Topic(name))
		if k != nil {
			dt := kmsg.NewDescribeTopicPartitionsResponseTopic()
			dt.Topic, dt.ErrorCode = &name, k.Code
			forbidden = append(forbidden, dt)
		}
		return k != nil
	})
	for _, name := range names {
		from := 0
		if c := req.Cursor; c != nil && c.Topic == name {
			from = int(c.Partition)
		}
		if !d.topic(name, from) {
			break
		}
	}
	resp.Topics = append(resp.Topics, forbidden...)
	r.Finish(resp)
}

// namesFrom lists the topics to describe, in order: those asked for, or all,
// from the cursor's on.
func (s *topicHandler) namesFrom(r *wire.Request, req *kmsg.DescribeTopicPartitionsRequest) ([]string, error) {
	var names []string
	for i := range req.Topics {
		names = append(names, req.Topics[i].Topic)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	all := len(names) == 0
	if all {
		for _, t := range s.topicsFor(r) {
			names = append(names, t.Name)
		}
	}
	c := req.Cursor
	if c == nil {
		return names, nil
	}
	at, found := slices.BinarySearchFunc(names, c.Topic, strings.Compare)
	if c.Partition < 0 || !found && !all {
		return nil, kerr.InvalidRequest
	}
	return names[at:], nil
}

// partitionDescriber fills one answer within its room.
type partitionDescriber struct {
	srv   *topicHandler
	r     *wire.Request
	place *backend.Placement
	resp  *kmsg.DescribeTopicPartitionsResponse
	room  int
}

// topic describes a topic's partitions, or returns false, with the cursor set,
// once there is no room.
func (d *partitionDescriber) topic(name string, from int) bool {
	row, ok := d.srv.cluster.TopicByName(name)
	if d.room == 0 {
		d.next(name, 0)
		return false
	}
	dt := kmsg.NewDescribeTopicPartitionsResponseTopic()
	dt.Topic, dt.AuthorizedOperations = &name, d.r.Operations(acl.Topic(name))
	dt.IsInternal = metadata.ReservedTopic(name)
	if !ok {
		dt.ErrorCode = unknownTopic(name).Code
		d.resp.Topics = append(d.resp.Topics, dt)
		return true
	}
	dt.TopicID = row.ID
	to := min(len(row.Shards), max(from, 0)+d.room)
	for p := from; p < to; p++ {
		dt.Partitions = append(dt.Partitions, d.partition(row, int32(p)))
	}
	d.resp.Topics = append(d.resp.Topics, dt)
	d.room -= len(dt.Partitions)
	if to < len(row.Shards) {
		d.next(name, to)
		return false
	}
	return true
}

// unknownTopic is the error for a topic that does not exist.
func unknownTopic(name string) *kerr.Error {
	if metadata.CheckTopicName(name) != nil && !metadata.ReservedTopic(name) {
		return kerr.InvalidTopicException
	}
	return kerr.UnknownTopicOrPartition
}

func (d *partitionDescriber) partition(row *metadata.Topic, p int32) kmsg.DescribeTopicPartitionsResponseTopicPartition {
	at := d.place.Of(row.Shards[p])
	dp := kmsg.NewDescribeTopicPartitionsResponseTopicPartition()
	dp.Partition, dp.LeaderID, dp.LeaderEpoch = p, at.Leader, d.place.Epoch(at, row, p)
	dp.Replicas, dp.ISR, dp.OfflineReplicas = at.Listed, at.InSync, at.Offline
	dp.EligibleLeaderReplicas, dp.LastKnownELR = []int32{}, []int32{}
	if at.Leader < 0 {
		dp.ErrorCode = kerr.LeaderNotAvailable.Code
	}
	return dp
}

func (d *partitionDescriber) next(topic string, partition int) {
	c := kmsg.NewDescribeTopicPartitionsResponseNextCursor()
	c.Topic, c.Partition = topic, int32(partition)
	d.resp.NextCursor = &c
}
