package ingest

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire"
)

// OffsetForLeaderEpoch v2-4.
//
// The largest epoch not above the asked one, and the offset where it ends:
// exact at any age, from the tail or from the store's pages. An epoch above
// the current one gives -1, -1; one below every known one gives itself and where
// the first known one begins, as Kafka does. Only the leader answers.
func offsetForLeaderEpochAPI(s *logHandler) wire.API {
	return wire.Handle(wire.API{Key: 23, Name: "OffsetForLeaderEpoch", Min: 2, Max: 4}, kmsg.NewPtrOffsetForLeaderEpochRequest, s.handleOffsetForLeaderEpoch)
}

func (s *logHandler) handleOffsetForLeaderEpoch(r *wire.Request, req *kmsg.OffsetForLeaderEpochRequest) {
	r.GoFor(validateWait, func(ctx context.Context) {
		wait := backend.Wait{Max: backend.CreationWait}
		var stored storedLookups
		resp := kmsg.NewPtrOffsetForLeaderEpochResponse()
		for i := range req.Topics {
			from := &req.Topics[i]
			to := kmsg.NewOffsetForLeaderEpochResponseTopic()
			to.Topic, to.Partitions = from.Topic, make([]kmsg.OffsetForLeaderEpochResponseTopicPartition, len(from.Partitions))
			may := r.Could(acl.ClusterAction, acl.Cluster) || r.May(acl.Describe, acl.Topic(from.Topic))
			for j := range from.Partitions {
				s.leaderEpochEnd(ctx, from.Topic, may, &from.Partitions[j], &to.Partitions[j], &wait, &stored)
			}
			resp.Topics = append(resp.Topics, to)
		}
		stored.run(ctx)
		r.Finish(resp)
	})
}

// leaderEpochEnd answers for one partition, now or in stored.
func (s *logHandler) leaderEpochEnd(ctx context.Context, topic string, may bool, p *kmsg.OffsetForLeaderEpochRequestTopicPartition,
	to *kmsg.OffsetForLeaderEpochResponseTopicPartition, wait *backend.Wait, stored *storedLookups,
) {
	*to = kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
	to.Partition = p.Partition
	answer := func(found int32, end int64, err error) {
		if err != nil {
			found, end = -1, -1
		}
		to.ErrorCode, to.LeaderEpoch, to.EndOffset = code(err), found, end
	}
	if !may {
		answer(-1, -1, kerr.TopicAuthorizationFailed)
		return
	}
	t, v, err := s.leaderView(ctx, topic, p.Partition, p.CurrentLeaderEpoch, wait)
	if err != nil {
		answer(-1, -1, err)
		return
	}
	if _, _, known := v.EpochEnd(p.LeaderEpoch); known {
		answer(s.EpochEnd(ctx, &t, &v, p.LeaderEpoch))
		return
	}
	answer(-1, -1, errNotLookedUp)
	stored.add(func(ctx context.Context) {
		var v partition.View // of its own: there may be very many
		answer(s.EpochEnd(ctx, &t, &v, p.LeaderEpoch))
	})
}
