package ingest

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// ListOffsets v1-11.
//
// v2 adds the isolation level, v4 leader epochs, v6 flexible encoding, v7 -3,
// v8 -4, v9 -5, v10 timeout_ms (look-ups may read the store), v11 -6. Every
// answer comes from one view of its partition; only the leader answers. The
// latest offset is told after leadership was confirmed (ReadIndex), never by lease.
func listOffsetsAPI(s *logHandler) wire.API {
	return wire.Handle(wire.API{Key: 2, Name: "ListOffsets", Min: 1, Max: 11, EntryBytes: 1024}, kmsg.NewPtrListOffsetsRequest, s.handleListOffsets)
}

// logHandler answers requests about partitions' logs: offsets by time and epoch, where
// they begin, what they take, and who writes to them.
type logHandler struct {
	*partitions
	*brokerSettings
	configs *configHandler
}

// The timestamps with a meaning of their own, and since when.
const (
	latestOffset          = -1
	earliestOffset        = -2
	maxTimestampOffset    = -3 // v7
	earliestLocalOffset   = -4 // v8
	latestTieredOffset    = -5 // v9
	earliestPendingOffset = -6 // v11
)

// specialSince is the first version that knows a special timestamp.
func specialSince(ts int64) int16 {
	switch ts {
	case maxTimestampOffset:
		return 7
	case earliestLocalOffset:
		return 8
	case latestTieredOffset:
		return 9
	case earliestPendingOffset:
		return 11
	}
	return 1
}

// listed is one partition's answer.
type listed struct {
	offset, timestamp int64
	epoch             int32
}

var notListed = listed{offset: -1, timestamp: -1, epoch: -1}

func (s *logHandler) handleListOffsets(r *wire.Request, req *kmsg.ListOffsetsRequest) {
	limit := lookupWait
	if r.Version >= 10 && req.TimeoutMillis > 0 {
		limit = min(time.Duration(req.TimeoutMillis)*time.Millisecond, limit)
	}
	r.GoFor(limit, func(ctx context.Context) {
		s.catchUpOffsets(ctx, r, req)
		op := listOp{srv: s, req: req, wait: backend.Wait{Max: backend.CreationWait}, confirmed: s.confirmAll(ctx, r, req)}
		resp := kmsg.NewPtrListOffsetsResponse()
		for i := range req.Topics {
			from := &req.Topics[i]
			to := kmsg.NewListOffsetsResponseTopic()
			to.Topic, to.Partitions = from.Topic, make([]kmsg.ListOffsetsResponseTopicPartition, len(from.Partitions))
			no := denied(r, acl.Describe, acl.Topic(from.Topic))
			for j := range from.Partitions {
				op.list(ctx, from.Topic, no, &from.Partitions[j], &to.Partitions[j])
			}
			resp.Topics = append(resp.Topics, to)
		}
		op.stored.run(ctx)
		for i := range resp.Topics {
			for j := range resp.Topics[i].Partitions {
				r.Failed = r.Failed || resp.Topics[i].Partitions[j].ErrorCode != 0
			}
		}
		r.Finish(resp)
	})
}

// catchUpOffsets brings the partitions of __consumer_offsets up to date that a request names.
// Where that takes too long, the client is told what they have so far.
func (s *logHandler) catchUpOffsets(ctx context.Context, r *wire.Request, req *kmsg.ListOffsetsRequest) {
	caughtUp := map[int32]<-chan struct{}{}
	for _, from := range req.Topics {
		if from.Topic != metadata.OffsetsTopic || hidden(r, from.Topic) {
			continue
		}
		row, ok := s.partitions.cluster.TopicByName(from.Topic)
		for i := 0; ok && i < len(from.Partitions); i++ {
			if t, err := s.LocateLeader(row, from.Partitions[i].Partition); err == nil {
				caughtUp[t.Key.Partition] = s.Offsets.CatchUp(t.Replica, t.Key)
			}
		}
	}
	if len(caughtUp) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, validateWait)
	defer cancel()
	for _, done := range caughtUp {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}

// listOp answers one request.
type listOp struct {
	srv       *logHandler
	req       *kmsg.ListOffsetsRequest
	wait      backend.Wait
	confirmed map[metadata.ShardID]error
	stored    storedLookups
}

// confirmAll confirms leadership, once for each shard of which the request
// asks for a latest offset, all at the same time.
func (s *logHandler) confirmAll(ctx context.Context, r *wire.Request, req *kmsg.ListOffsetsRequest) map[metadata.ShardID]error {
	replicas := map[metadata.ShardID]backend.Replica{}
	for i := range req.Topics {
		row, err := s.Topic(req.Topics[i].Topic, metadata.TopicID{}, false)
		if err != nil || hidden(r, row.Name) {
			continue
		}
		for _, p := range req.Topics[i].Partitions {
			if t, err := s.Locate(row, p.Partition); err == nil && p.Timestamp == latestOffset {
				replicas[t.Shard] = t.Replica
			}
		}
	}
	return backend.ConfirmLeaders(ctx, replicas)
}

// list answers for one partition, now or in stored.
func (op *listOp) list(ctx context.Context, topic string, denied error, p *kmsg.ListOffsetsRequestTopicPartition, to *kmsg.ListOffsetsResponseTopicPartition) {
	*to = kmsg.NewListOffsetsResponseTopicPartition()
	to.Partition = p.Partition
	answer := func(found listed, err error) {
		if err != nil {
			found = notListed
		}
		to.ErrorCode, to.Offset, to.Timestamp, to.LeaderEpoch = code(err), found.offset, found.timestamp, found.epoch
	}
	if denied != nil {
		answer(notListed, denied)
		return
	}
	if p.Timestamp < earliestPendingOffset || specialSince(p.Timestamp) > op.req.Version {
		answer(notListed, kerr.UnsupportedVersion)
		return
	}
	t, v, err := op.srv.leaderView(ctx, topic, p.Partition, p.CurrentLeaderEpoch, &op.wait)
	if err != nil {
		answer(notListed, err)
		return
	}
	if _, asked := op.confirmed[t.Shard]; !asked && p.Timestamp == latestOffset {
		// The partition has come to this shard since the request did. Only a later view counts.
		op.confirmed[t.Shard] = backend.ConfirmLeader(ctx, t.Replica)
		op.list(ctx, topic, nil, p, to)
		return
	}
	upTo := v.HW
	if op.req.IsolationLevel == 1 {
		upTo = v.LSO
	}
	if p.Timestamp < 0 && p.Timestamp != maxTimestampOffset {
		answer(op.special(&t, &v, p.Timestamp, upTo))
		return
	}
	find := func(ctx context.Context) (found listed, err error) {
		if p.Timestamp == maxTimestampOffset {
			found, err = op.srv.findMaxTime(ctx, &t, v.HW)
		} else {
			found, err = op.srv.findTime(ctx, &t, p.Timestamp, v.HW)
		}
		if found.offset >= upTo { // Kafka does not look for the next best either
			found = notListed
		}
		return found, err
	}
	if v.TieredEnd == v.LogStart {
		answer(find(ctx))
		return
	}
	answer(notListed, errNotLookedUp)
	op.stored.add(func(ctx context.Context) { answer(find(ctx)) })
}

// special answers what one View tells.
func (op *listOp) special(t *backend.Target, v *partition.View, timestamp, upTo int64) (listed, error) {
	switch timestamp {
	case latestOffset:
		if err := op.confirmed[t.Shard]; err != nil {
			return notListed, err
		}
		if !v.LatestKnown {
			return notListed, kerr.OffsetNotAvailable
		}
		return listed{upTo, -1, v.Epoch}, nil
	case earliestOffset:
		start := v.LogStart
		if t.Topic.Name == metadata.OffsetsTopic {
			start = max(start, min(op.srv.Offsets.Earliest(t.Replica, t.Key), v.HW))
		}
		return listed{start, -1, epochAt(v, start)}, nil
	case earliestLocalOffset, earliestPendingOffset:
		// The log is trimmed as soon as it is tiered: what is local is what
		// waits for its upload.
		return listed{v.TieredEnd, -1, epochAt(v, v.TieredEnd)}, nil
	case latestTieredOffset:
		if v.TieredEnd == v.LogStart || v.TieredEnd > upTo {
			return notListed, nil
		}
		return listed{v.TieredEnd - 1, -1, -1}, nil
	}
	return notListed, kerr.UnsupportedVersion
}

// epochAt is the leader epoch of an offset if it is in the tail, else -1: the
// client then does not check for truncation, of which there is none below the
// high watermark.
func epochAt(v *partition.View, offset int64) int32 {
	refs := v.Tail(offset, 0, true, offset+1, make([]partition.TailRef, 0, 1))
	if len(refs) == 0 {
		return -1
	}
	return refs[0].Epoch
}
