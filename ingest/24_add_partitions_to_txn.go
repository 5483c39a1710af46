package ingest

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/txn"
	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// AddPartitionsToTxn v0-5.
//
// Clients of transactions v1 name the partitions that they are going to write to. When
// one of them does not exist, none is added. v2 knows PRODUCER_FENCED. From v4 on the
// request is one of Kafka's brokers, with many transactions, of which some are only
// looked at (VerifyOnly), and these are told TRANSACTION_ABORTABLE.
func addPartitionsToTxnAPI(s *transactionHandler) wire.API {
	return wire.Handle(wire.API{Key: 24, Name: "AddPartitionsToTxn", Max: 5}, kmsg.NewPtrAddPartitionsToTxnRequest, s.handleAddPartitionsToTxn)
}

var addPartitionsErrors = kafkaerr.KnownSince{Fenced: 2, Abortable: 4}

func (s *transactionHandler) handleAddPartitionsToTxn(r *wire.Request, req *kmsg.AddPartitionsToTxnRequest) {
	all := req.Transactions
	if r.Version < 4 {
		all = []kmsg.AddPartitionsToTxnRequestTransaction{onlyTransaction(req)}
	}
	if len(all) > maxGroupsPerRequest {
		r.Abort(tooMany("transactions", len(all), maxGroupsPerRequest))
		return
	}
	resp := kmsg.NewPtrAddPartitionsToTxnResponse()
	if r.Version >= 4 && !r.May(acl.ClusterAction, acl.Cluster) {
		resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		r.Finish(resp)
		return
	}
	resp.Transactions = make([]kmsg.AddPartitionsToTxnResponseTransaction, len(all))
	finish := finishOnce(r)
	left := newCountdown(len(all), func() {
		if r.Version < 4 {
			resp.Topics = onlyTopics(resp.Transactions[0].Topics)
		}
		finish(resp)
	})
	for i := range all {
		resp.Transactions[i].TransactionalID = all[i].TransactionalID
		resp.Transactions[i].Topics = make([]kmsg.AddPartitionsToTxnResponseTransactionTopic, len(all[i].Topics))
		s.addPartitions(r, &all[i], resp.Transactions[i].Topics, left.one)
	}
}

// onlyTransaction is what a client's request says, as a broker would.
func onlyTransaction(req *kmsg.AddPartitionsToTxnRequest) kmsg.AddPartitionsToTxnRequestTransaction {
	one := kmsg.AddPartitionsToTxnRequestTransaction{TransactionalID: req.TransactionalID, ProducerID: req.ProducerID, ProducerEpoch: req.ProducerEpoch}
	for _, t := range req.Topics {
		one.Topics = append(one.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	return one
}

// onlyTopics is the answer for a client.
func onlyTopics(topics []kmsg.AddPartitionsToTxnResponseTransactionTopic) []kmsg.AddPartitionsToTxnResponseTopic {
	out := make([]kmsg.AddPartitionsToTxnResponseTopic, len(topics))
	for i, t := range topics {
		out[i].Topic = t.Topic
		for _, p := range t.Partitions {
			out[i].Partitions = append(out[i].Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: p.Partition, ErrorCode: p.ErrorCode})
		}
	}
	return out
}

// addPartitions asks a transaction's coordinator, fills in the answer, and calls done.
func (s *transactionHandler) addPartitions(r *wire.Request, t *kmsg.AddPartitionsToTxnRequestTransaction, to []kmsg.AddPartitionsToTxnResponseTransactionTopic, done func()) {
	ofBroker := r.Version >= 4 // who has asked for his client
	own := ofBroker || r.May(acl.Write, acl.TransactionalID(t.TransactionalID))
	join := txn.Join{TransactionalID: t.TransactionalID, ProducerID: t.ProducerID, Epoch: t.ProducerEpoch, Add: !t.VerifyOnly, Announced: true}
	var codes []*int16 // of the partitions, in order
	missing := !own
	for i := range t.Topics {
		from := &t.Topics[i]
		writable := ofBroker || own && r.May(acl.Write, acl.Topic(from.Topic))
		row, known := s.cluster.TopicByName(from.Topic)
		to[i].Topic = from.Topic
		to[i].Partitions = make([]kmsg.AddPartitionsToTxnResponseTransactionTopicPartition, len(from.Partitions))
		for j, p := range from.Partitions {
			answer := &to[i].Partitions[j]
			answer.Partition = p
			codes = append(codes, &answer.ErrorCode)
			switch {
			case !own:
				answer.ErrorCode = kerr.TransactionalIDAuthorizationFailed.Code
			case !writable:
				answer.ErrorCode = kerr.TopicAuthorizationFailed.Code
			case !known || !exists(p, len(row.Shards)):
				answer.ErrorCode = kerr.UnknownTopicOrPartition.Code
			case metadata.ReservedTopic(row.Name): // clients write to it by their groups alone
				answer.ErrorCode = kerr.TopicAuthorizationFailed.Code
			case row.Mirrored(): // its marker would take an offset
				answer.ErrorCode = kerr.PolicyViolation.Code
			default:
				join.Partitions = append(join.Partitions, takesPart(row, p))
				continue
			}
			missing = true
		}
	}
	if missing {
		for _, c := range codes {
			if *c == 0 {
				*c = kerr.OperationNotAttempted.Code
			}
		}
		done()
		return
	}
	s.call(r, t.TransactionalID, txn.Call{Join: &join, Joined: func(j txn.Joined) {
		for i, c := range codes {
			k := j.Err
			if k == nil {
				k = j.Partitions[i]
			}
			*c = addPartitionsErrors.Code(k, r.Version)
		}
		done()
	}})
}
