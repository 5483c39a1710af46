package ingest

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/txn"
	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// TxnOffsetCommit v0-5.
//
// Offsets that are committed with a transaction. Its coordinator is asked first whether
// the group takes part; up to v4 AddOffsetsToTxn must have said so, from v5 on this
// request does (KIP-890). v3 has the member and its generation (KIP-447), v4 knows
// TRANSACTION_ABORTABLE. Topics and partitions that do not exist are refused one by one.
func txnOffsetCommitAPI(s *transactionHandler) wire.API {
	return wire.Handle(wire.API{Key: 28, Name: "TxnOffsetCommit", Max: 5}, kmsg.NewPtrTxnOffsetCommitRequest, s.handleTxnOffsetCommit)
}

var (
	// offsetCommitErrors: a fenced producer is told so as on Produce, in all versions.
	offsetCommitErrors = kafkaerr.KnownSince{Fenced: 6, Abortable: 4}
	// implicitOffsets is the first version that adds its group to the transaction.
	implicitOffsets = int16(5)
)

func (s *transactionHandler) handleTxnOffsetCommit(r *wire.Request, req *kmsg.TxnOffsetCommitRequest) {
	no := deniedOffsets(r, req.TransactionalID, req.Group)
	c := s.newTxnCommit(r, req, no)
	if req.Group == "" { // it takes part in no transaction: nobody would tell it of the end
		c.refuse(kerr.InvalidGroupID.Code)
		r.Finish(c.resp)
		return
	}
	if no != nil || len(c.known) == 0 && len(req.Topics) > 0 {
		r.Finish(c.resp)
		return
	}
	// Before the Join: a broker that is cut off gets no answer to it, and would have its
	// clients ask here again and again.
	if !s.leadsSlotOf(req.Group) {
		c.refuse(kerr.NotCoordinator.Code)
		r.Finish(c.resp)
		return
	}
	r.GoFor(backend.JoinWait, func(ctx context.Context) {
		joined := s.coordinators.Join(ctx, txn.Join{
			TransactionalID: req.TransactionalID, ProducerID: req.ProducerID, Epoch: req.ProducerEpoch,
			Add: r.Version >= implicitOffsets, Group: req.Group,
		})
		if k := cmp.Or(joined.Err, joined.Group); k != nil {
			c.refuse(offsetCommitErrors.Code(forGroupClient(k), r.Version))
			r.Finish(c.resp)
			return
		}
		finish := finishOnce(r)
		call := groupCall(r, c.request(), func(resp kmsg.Response) {
			c.answer(resp.(*kmsg.TxnOffsetCommitResponse))
			finish(c.resp)
		})
		call.Transaction = joined.Number
		if k := s.groups.Submit(req.Group, call); k != nil {
			r.Release()
			c.refuse(k.Code)
			finish(c.resp)
		}
	})
}

func (s *transactionHandler) leadsSlotOf(group string) bool {
	slots := s.cluster.CoordinatorSlots()
	if len(slots) == 0 {
		return false
	}
	replica, ok := s.Replicas.Replica(slots[metadata.CoordinatorSlot(group, len(slots))])
	return ok && replica.Leadership().Ready
}

// forGroupClient is what the client of a group's coordinator is told when the
// transaction's has refused for a while: that of the group is well, and to be asked again.
func forGroupClient(k *kerr.Error) *kerr.Error {
	switch k.Code {
	case kerr.NotCoordinator.Code, kerr.CoordinatorNotAvailable.Code, kerr.ConcurrentTransactions.Code, kerr.RequestTimedOut.Code:
		return kerr.CoordinatorLoadInProgress
	}
	return k
}

// txnCommit is an answer that is being made, and what of the request goes on.
type txnCommit struct {
	req   *kmsg.TxnOffsetCommitRequest
	resp  *kmsg.TxnOffsetCommitResponse
	known []kmsg.TxnOffsetCommitRequestTopic
	codes []*int16 // in resp, of the partitions of known, in order
}

// newTxnCommit refuses what does not exist or may not be read, or all if there is a reason.
func (s *transactionHandler) newTxnCommit(r *wire.Request, req *kmsg.TxnOffsetCommitRequest, whole *kerr.Error) *txnCommit {
	c := &txnCommit{req: req, resp: kmsg.NewPtrTxnOffsetCommitResponse()}
	c.resp.Topics = make([]kmsg.TxnOffsetCommitResponseTopic, len(req.Topics))
	for i := range req.Topics {
		from, to := req.Topics[i], &c.resp.Topics[i]
		to.Topic = from.Topic
		to.Partitions = make([]kmsg.TxnOffsetCommitResponseTopicPartition, len(from.Partitions))
		partitions, no := 0, cmp.Or(whole, r.Denied(acl.Read, acl.Topic(from.Topic)))
		if row, ok := s.cluster.TopicByName(from.Topic); ok && no == nil {
			from.TopicID, partitions = row.ID, len(row.Shards) // so that the offset goes when the topic does
		}
		from.Partitions = nil
		for j, p := range req.Topics[i].Partitions {
			to.Partitions[j].Partition = p.Partition
			if !exists(p.Partition, partitions) {
				to.Partitions[j].ErrorCode = cmp.Or(no, kerr.UnknownTopicOrPartition).Code
				continue
			}
			from.Partitions = append(from.Partitions, p)
			c.codes = append(c.codes, &to.Partitions[j].ErrorCode)
		}
		if len(from.Partitions) > 0 {
			c.known = append(c.known, from)
		}
	}
	return c
}

// request is what the group's coordinator gets.
func (c *txnCommit) request() *kmsg.TxnOffsetCommitRequest {
	known := *c.req
	known.Topics = c.known
	return &known
}

func (c *txnCommit) refuse(code int16) {
	for _, to := range c.codes {
		*to = code
	}
}

// answer takes over what the group's coordinator says of each partition.
func (c *txnCommit) answer(from *kmsg.TxnOffsetCommitResponse) {
	i := 0
	for _, t := range from.Topics {
		for _, p := range t.Partitions {
			*c.codes[i] = p.ErrorCode
			i++
		}
	}
}
