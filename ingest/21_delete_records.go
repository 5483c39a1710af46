package ingest

import (
	"context"
	"errors"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire"
	"thermocline/wal/shard"
)

// DeleteRecords v0-2.
//
// Moves the log start, as a command in the shard's log; -1 means the high
// watermark. The answer's low watermark is the new log start.
func deleteRecordsAPI(s *logHandler) wire.API {
	return wire.Handle(wire.API{Key: 21, Name: "DeleteRecords", Max: 2, EntryBytes: 1536}, kmsg.NewPtrDeleteRecordsRequest, s.handleDeleteRecords)
}

func (s *logHandler) handleDeleteRecords(r *wire.Request, req *kmsg.DeleteRecordsRequest) {
	r.GoFor(adminWait(req.TimeoutMillis), func(ctx context.Context) {
		resp := kmsg.NewPtrDeleteRecordsResponse()
		wait := backend.Wait{Max: backend.CreationWait}
		slots := make(chan struct{}, maxDeletions)
		var wg sync.WaitGroup
		for i := range req.Topics {
			from := &req.Topics[i]
			to := kmsg.NewDeleteRecordsResponseTopic()
			to.Topic = from.Topic
			to.Partitions = make([]kmsg.DeleteRecordsResponseTopicPartition, len(from.Partitions))
			resp.Topics = append(resp.Topics, to)
			no := denied(r, acl.Delete, acl.Topic(from.Topic))
			for j := range from.Partitions {
				p := &to.Partitions[j]
				p.Default()
				p.Partition, p.LowWatermark = from.Partitions[j].Partition, -1
				if no != nil {
					p.ErrorCode = code(no)
					continue
				}
				t, _, err := s.leaderView(ctx, from.Topic, p.Partition, -1, &wait)
				if err == nil && !s.settings().Trimmable(t.Topic.Config) {
					err = kerr.PolicyViolation // as Kafka: what is compacted alone keeps its records
				}
				if err != nil {
					p.ErrorCode = code(err)
					continue
				}
				slots <- struct{}{}
				wg.Go(func() {
					low, err := deleteRecords(ctx, &t, from.Partitions[j].Offset)
					p.LowWatermark, p.ErrorCode = low, code(err)
					<-slots
				})
			}
		}
		wg.Wait()
		s.noteDeletions(ctx, req, resp)
		r.Finish(resp)
	})
}

// deleteRecords proposes the new log start and waits for its fate.
func deleteRecords(ctx context.Context, t *backend.Target, offset int64) (int64, error) {
	if offset < -1 {
		return -1, kerr.OffsetOutOfRange
	}
	propose := func() (any, error) {
		return shard.DoOne(ctx, t.Replica, shard.ClassControl, backend.CommandBytes, &partition.DeleteRecords{Key: t.Key, Offset: offset})
	}

	result, err := propose()
	if errors.Is(err, partition.ErrOffsetOutOfRange) {
		// A record may be acknowledged before the high watermark has passed it. A confirmation waits for that.
		if err = backend.ConfirmLeader(ctx, t.Replica); err == nil {
			result, err = propose()
		}
	}
	if low, ok := result.(int64); ok && err == nil {
		return low, nil
	}
	return -1, err
}
