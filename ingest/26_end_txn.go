package ingest

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/txn"
	"thermocline/ingest/wire"
)

// EndTxn v0-5.
//
// Answered once the decision is written; the partitions and groups hear of it after that.
// v2 knows PRODUCER_FENCED, v4 TRANSACTION_ABORTABLE. v5 is for transactions v2 (KIP-890):
// its answer has the producer id and epoch of the next transaction.
func endTxnAPI(s *transactionHandler) wire.API {
	return wire.Handle(wire.API{Key: 26, Name: "EndTxn", Max: 5}, kmsg.NewPtrEndTxnRequest, s.handleEndTxn)
}

var endTxnErrors = kafkaerr.KnownSince{Fenced: 2, Abortable: 4}

func (s *transactionHandler) handleEndTxn(r *wire.Request, req *kmsg.EndTxnRequest) {
	if k := r.Denied(acl.Write, acl.TransactionalID(req.TransactionalID)); k != nil {
		r.Finish(txn.ErrorResponse(req, k))
		return
	}
	if r.Version >= 5 && req.ProducerEpoch >= txn.ExhaustedEpoch {
		r.GoFor(metadataWait, func(ctx context.Context) { s.endTxn(r, req, s.newProducerID(ctx)) })
		return
	}
	s.endTxn(r, req, -1)
}

func (s *transactionHandler) endTxn(r *wire.Request, req *kmsg.EndTxnRequest, newID int64) {
	finish := finishOnce(r)
	s.call(r, req.TransactionalID, txn.Call{Request: req, NewID: newID, Reply: func(resp kmsg.Response) {
		to := resp.(*kmsg.EndTxnResponse)
		to.ErrorCode = endTxnErrors.Translate(to.ErrorCode, r.Version)
		finish(to)
	}})
}
