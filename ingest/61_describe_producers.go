package ingest

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire"
)

// DescribeProducers v0: what a replica remembers of a partition's producers. A follower may be a
// moment behind; kafka-transactions find-hanging --broker-id asks for all replicas of a broker. Each
// partition is answered once, however often it is listed, and no more of them than
// a cluster has; those that come after maxDescribedProducers are refused.
func describeProducersAPI(s *logHandler) wire.API {
	return wire.Handle(wire.API{Key: 61, Name: "DescribeProducers", EntryBytes: 1024}, kmsg.NewPtrDescribeProducersRequest, s.handleDescribeProducers)
}

func (s *logHandler) handleDescribeProducers(r *wire.Request, req *kmsg.DescribeProducersRequest) {
	resp := kmsg.NewPtrDescribeProducersResponse()
	type listed struct {
		topic     string
		partition int32
	}
	seen, left := map[listed]bool{}, maxDescribedProducers
	for i := range req.Topics {
		rt := kmsg.NewDescribeProducersResponseTopic()
		rt.Topic = req.Topics[i].Topic
		no := denied(r, acl.Read, acl.Topic(rt.Topic))
		for _, p := range req.Topics[i].Partitions {
			if seen[listed{rt.Topic, p}] || len(seen) == maxDescribedPartitions {
				continue
			}
			seen[listed{rt.Topic, p}] = true
			rp := kmsg.NewDescribeProducersResponseTopicPartition()
			rp.Partition = p
			err := no
			if err == nil || unknownTopic(rt.Topic) == kerr.InvalidTopicException {
				rp.ActiveProducers, err = s.producers(rt.Topic, p, left)
			}
			left -= len(rp.ActiveProducers)
			rp.ErrorCode, rp.ErrorMessage = code(err), message(err)
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	r.Finish(resp)
}

// checkReplica returns nil if this broker leads the partition, or follows it and has its state.
func checkReplica(t *backend.Target) error {
	if _, has := t.Replica.State().View(t.Key); has && t.Replica.Failed() == nil {
		return nil
	}
	return t.Leads()
}

func (s *logHandler) producers(topic string, p int32, most int) ([]kmsg.DescribeProducersResponseTopicPartitionActiveProducer, error) {
	row, ok := s.cluster.TopicByName(topic)
	if !ok {
		return nil, unknownTopic(topic)
	}
	t, err := s.Locate(row, p)
	if err == nil {
		err = checkReplica(&t)
	}
	if err != nil {
		return nil, err
	}
	known := t.Replica.State().Producers(t.Key)
	if len(known) > most {
		return nil, refuse(kerr.InvalidRequest, fmt.Sprintf("%d producers are too many for one response, which has room for %d more: ask for fewer partitions", len(known), most))
	}
	// One whose first batch was refused has begun a transaction, and has nothing in the log.
	known = slices.DeleteFunc(known, func(k partition.ProducerState) bool {
		_, _, open := t.Replica.State().OpenTransaction(t.Key, k.ID)
		return open && k.LastSequence < 0 && k.TxnStart < 0 && k.CoordinatorEpoch < 0
	})
	slices.SortFunc(known, func(a, b partition.ProducerState) int { return cmp.Compare(a.ID, b.ID) })
	out := make([]kmsg.DescribeProducersResponseTopicPartitionActiveProducer, 0, len(known))
	for _, k := range known {
		a := kmsg.NewDescribeProducersResponseTopicPartitionActiveProducer()
		a.ProducerID, a.ProducerEpoch, a.LastSequence, a.LastTimestamp = k.ID, int32(k.Epoch), k.LastSequence, k.LastUnixMilli
		a.CoordinatorEpoch, a.CurrentTxnStartOffset = k.CoordinatorEpoch, k.TxnStart
		out = append(out, a)
	}
	return out, nil
}
