package ingest

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// AlterShareGroupOffsets v0. The group must have no members, and is created if it does not exist. A
// partition forgets its delivery counts and finished records; -1 has it follow share.auto.offset.reset again.
func alterShareGroupOffsetsAPI(s *shareHandler) wire.API {
	return wire.Handle(wire.API{Key: 91, Name: "AlterShareGroupOffsets", EntryBytes: 2048}, kmsg.NewPtrAlterShareGroupOffsetsRequest, s.handleAlterOffsets)
}

func (s *shareHandler) handleAlterOffsets(r *wire.Request, req *kmsg.AlterShareGroupOffsetsRequest) {
	r.GoFor(shareOffsetsWait, func(ctx context.Context) {
		resp := kmsg.NewPtrAlterShareGroupOffsetsResponse()
		if err := s.alterOffsets(ctx, r, req, resp); err != nil {
			resp.Topics, resp.ErrorCode, resp.ErrorMessage, r.Failed = nil, code(err), kafkaerr.Message(err), true
		}
		r.Finish(resp)
	})
}

func (s *shareHandler) alterOffsets(ctx context.Context, r *wire.Request, req *kmsg.AlterShareGroupOffsetsRequest, resp *kmsg.AlterShareGroupOffsetsResponse) error {
	entries := 0
	for _, t := range req.Topics {
		entries += 1 + len(t.Partitions)
	}
	if err := s.admit(r, acl.Read, req.GroupID, entries); err != nil {
		return err
	}

	valid := &kmsg.AlterShareGroupOffsetsRequest{GroupID: req.GroupID}
	starts := map[partition.Key]int64{} // A partition that is named again is still written once.
	for _, t := range req.Topics {
		to := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: t.Topic}
		granted := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: t.Topic}
		row, missing := s.TopicFor(r, acl.Read, t.Topic, metadata.TopicID{}, false)
		for _, p := range t.Partitions {
			err := missing
			if err == nil {
				to.TopicID = row.ID
				_, err = backend.TargetOf(row, p.Partition)
			}
			if err == nil && p.StartOffset < -1 {
				err = kafkaerr.New(kerr.InvalidRequest, fmt.Sprintf("expected a start offset of -1 or more, found %d", p.StartOffset))
			}
			if err == nil {
				starts[partition.Key{Topic: row.ID, Partition: p.Partition}] = p.StartOffset
				granted.Partitions = append(granted.Partitions, p)
			}
			to.Partitions = append(to.Partitions, kmsg.AlterShareGroupOffsetsResponseTopicPartition{Partition: p.Partition, ErrorCode: code(err), ErrorMessage: kafkaerr.Message(err)})
		}
		resp.Topics = append(resp.Topics, to)
		if len(granted.Partitions) > 0 {
			valid.Topics = append(valid.Topics, granted)
		}
	}

	checked, err := askCoordinator(ctx, s.coordinators, req.GroupID, valid)
	if err == nil {
		err = kerr.ErrorForCode(checked.(*kmsg.AlterShareGroupOffsetsResponse).ErrorCode)
	}
	if err != nil {
		return err
	}

	_, err = s.askLeaders(ctx, resetShares, req.GroupID, func() map[metadata.ShardID][]shareOffset {
		shards := map[metadata.ShardID][]shareOffset{}
		for key, start := range starts {
			o := shareOffset{Topic: key.Topic, Partition: key.Partition, Start: start}
			if row, ok := s.cluster.TopicByID(o.Topic); ok {
				shards[row.ShardOf(o.Partition)] = append(shards[row.ShardOf(o.Partition)], o)
			}
		}
		return shards
	})
	return err
}
