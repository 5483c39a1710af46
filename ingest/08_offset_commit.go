package ingest

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/wire"
)

// OffsetCommit v2-10.
//
// Answered when the offsets are acknowledged as a record is: by the shard's
// acknowledgement bound. v10 names topics by id. Topics and partitions that do
// not exist are refused one by one, the others committed, as Kafka does.
func offsetCommitAPI(s *groupHandler) wire.API {
	return wire.Handle(wire.API{Key: 8, Name: "OffsetCommit", Min: 2, Max: 10, EntryBytes: 1024}, kmsg.NewPtrOffsetCommitRequest, s.handleOffsetCommit)
}

func (s *groupHandler) handleOffsetCommit(r *wire.Request, req *kmsg.OffsetCommitRequest) {
	resp := kmsg.NewPtrOffsetCommitResponse()
	resp.Topics = make([]kmsg.OffsetCommitResponseTopic, len(req.Topics))
	if k := r.Denied(acl.Read, acl.Group(req.Group)); k != nil { // before anything is said of topics
		for i := range req.Topics {
			resp.Topics[i] = commitErrors(&req.Topics[i], k)
		}
		r.Finish(resp)
		return
	}
	known := *req
	known.Topics = nil
	var places []int // of known.Topics in req.Topics
	for i := range req.Topics {
		t := req.Topics[i]
		partitions, refusal := s.nameCommitted(r, &t)
		resp.Topics[i] = commitErrors(&t, refusal)
		t.Partitions = slices.DeleteFunc(slices.Clone(t.Partitions), func(p kmsg.OffsetCommitRequestTopicPartition) bool {
			return !exists(p.Partition, partitions)
		})
		if refusal == nil && len(t.Partitions) > 0 {
			known.Topics, places = append(known.Topics, t), append(places, i)
		}
	}
	if len(known.Topics) == 0 && len(req.Topics) > 0 {
		for i := range req.Topics {
			resp.Topics[i].Partitions = missingBeside(&req.Topics[i], resp.Topics[i].Partitions)
		}
		finishGroup(r, resp)
		return
	}
	stop := abortWithConnection(r)
	s.callGroup(r, req.Group, &known, func(from kmsg.Response, k *kerr.Error) {
		stop()
		for n, i := range places {
			if k != nil {
				resp.Topics[i].Partitions = commitErrors(&known.Topics[n], k).Partitions
			} else {
				resp.Topics[i].Partitions = from.(*kmsg.OffsetCommitResponse).Topics[n].Partitions
			}
		}
		for i := range req.Topics {
			resp.Topics[i].Partitions = missingBeside(&req.Topics[i], resp.Topics[i].Partitions)
		}
		finishGroup(r, resp)
	})
}

// exists tells whether a topic of that many partitions has one of that number.
func exists(partition int32, partitions int) bool {
	return partition >= 0 && int(partition) < partitions
}

// missingBeside adds the partitions that nobody has answered for, since they
// do not exist: answers are in the request's order.
func missingBeside(t *kmsg.OffsetCommitRequestTopic, answered []kmsg.OffsetCommitResponseTopicPartition) []kmsg.OffsetCommitResponseTopicPartition {
	out := make([]kmsg.OffsetCommitResponseTopicPartition, 0, len(t.Partitions))
	for i := range t.Partitions {
		if len(answered) > 0 && answered[0].Partition == t.Partitions[i].Partition {
			out, answered = append(out, answered[0]), answered[1:]
			continue
		}
		p := kmsg.NewOffsetCommitResponseTopicPartition()
		p.Partition, p.ErrorCode = t.Partitions[i].Partition, kerr.UnknownTopicOrPartition.Code
		out = append(out, p)
	}
	return out
}

// nameCommitted fills in both the name and the id of a topic, so that the offset
// goes when the topic does. It tells how many partitions there are, or what is
// wrong with the topic.
func (s *groupHandler) nameCommitted(r *wire.Request, t *kmsg.OffsetCommitRequestTopic) (int, *kerr.Error) {
	row, err := s.TopicFor(r, acl.Read, t.Topic, t.TopicID, r.Version >= 10)
	if err != nil {
		return 0, kafkaerr.Of(err)
	}
	t.Topic, t.TopicID = row.Name, row.ID
	return len(row.Shards), nil
}

// commitErrors answers every partition of a topic with k; nil: with none yet.
func commitErrors(t *kmsg.OffsetCommitRequestTopic, k *kerr.Error) kmsg.OffsetCommitResponseTopic {
	out := kmsg.NewOffsetCommitResponseTopic()
	out.Topic, out.TopicID = t.Topic, t.TopicID
	if k == nil {
		return out
	}
	for i := range t.Partitions {
		p := kmsg.NewOffsetCommitResponseTopicPartition()
		p.Partition, p.ErrorCode = t.Partitions[i].Partition, k.Code
		out.Partitions = append(out.Partitions, p)
	}
	return out
}
