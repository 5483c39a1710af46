package ingest

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/txn"
	"thermocline/ingest/wire"
)

// InitProducerId v0-5.
//
// Without a transactional id every call gets a fresh producer id with epoch 0;
// a given id and epoch (v3+) are ignored, as Kafka does then. With one, its coordinator
// ends what an earlier producer of that name has left open, fences him, and answers once
// that is over. v4 knows PRODUCER_FENCED, v5 TRANSACTION_ABORTABLE.
func initProducerIDAPI(s *transactionHandler) wire.API {
	return wire.Handle(wire.API{Key: 22, Name: "InitProducerId", Max: 5}, kmsg.NewPtrInitProducerIDRequest, s.handleInitProducerID)
}

var initProducerIDErrors = kafkaerr.KnownSince{Fenced: 4, Abortable: 5}

func (s *transactionHandler) handleInitProducerID(r *wire.Request, req *kmsg.InitProducerIDRequest) {
	if k := deniedProducerID(r, req.TransactionalID); k != nil {
		r.Finish(txn.ErrorResponse(req, k))
		return
	}
	if req.TransactionalID == nil {
		s.initIdempotent(r)
		return
	}
	if (req.ProducerID < 0) != (req.ProducerEpoch < 0) {
		finishGroup(r, txn.ErrorResponse(req, kerr.InvalidRequest))
		return
	}
	r.GoFor(metadataWait, func(ctx context.Context) {
		finish := finishOnce(r)
		s.call(r, *req.TransactionalID, txn.Call{Request: req, NewID: s.newProducerID(ctx), Reply: func(resp kmsg.Response) {
			to := resp.(*kmsg.InitProducerIDResponse)
			to.ErrorCode = initProducerIDErrors.Translate(to.ErrorCode, r.Version)
			finish(to)
		}})
	})
}

func (s *transactionHandler) initIdempotent(r *wire.Request) {
	r.GoFor(metadataWait, func(ctx context.Context) {
		resp := kmsg.NewPtrInitProducerIDResponse()
		if resp.ProducerID = s.newProducerID(ctx); resp.ProducerID < 0 {
			// Retriable for every client, unlike the codes of metadata errors.
			resp.ProducerEpoch, resp.ErrorCode = -1, kerr.CoordinatorLoadInProgress.Code
		}
		r.Finish(resp)
	})
}

// deniedProducerID: one without a transactional id is for all who may write to some topic (KIP-679).
func deniedProducerID(r *wire.Request, transactionalID *string) *kerr.Error {
	if transactionalID != nil {
		return r.Denied(acl.Write, acl.TransactionalID(*transactionalID))
	}
	if r.Authorizer().AllowsSome(r.Who(), acl.Write, kmsg.ACLResourceTypeTopic) {
		return nil
	}
	return r.Denied(acl.IdempotentWrite, acl.Cluster)
}
