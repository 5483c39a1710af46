package ingest

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/txn"
	"thermocline/ingest/wire"
)

// AddOffsetsToTxn v0-4.
//
// Clients of transactions v1 name the group whose offsets they are going to commit. v2
// knows PRODUCER_FENCED, v4 TRANSACTION_ABORTABLE.
func addOffsetsToTxnAPI(s *transactionHandler) wire.API {
	return wire.Handle(wire.API{Key: 25, Name: "AddOffsetsToTxn", Max: 4}, kmsg.NewPtrAddOffsetsToTxnRequest, s.handleAddOffsetsToTxn)
}

var addOffsetsErrors = kafkaerr.KnownSince{Fenced: 2, Abortable: 4}

func (s *transactionHandler) handleAddOffsetsToTxn(r *wire.Request, req *kmsg.AddOffsetsToTxnRequest) {
	finish := finishOnce(r)
	answer := func(j txn.Joined) {
		resp := kmsg.NewPtrAddOffsetsToTxnResponse()
		resp.ErrorCode = addOffsetsErrors.Code(cmp.Or(j.Err, j.Group), r.Version)
		finish(resp)
	}
	if k := deniedOffsets(r, req.TransactionalID, req.Group); k != nil {
		answer(txn.Joined{Err: k})
		return
	}
	if req.Group == "" {
		answer(txn.Joined{Err: kerr.InvalidGroupID})
		return
	}
	join := txn.Join{TransactionalID: req.TransactionalID, ProducerID: req.ProducerID, Epoch: req.ProducerEpoch, Add: true, Announced: true, Group: req.Group}
	s.call(r, req.TransactionalID, txn.Call{Join: &join, Joined: answer})
}

// deniedOffsets is why a client may not commit a group's offsets in a transaction.
func deniedOffsets(r *wire.Request, transactionalID, group string) *kerr.Error {
	return cmp.Or(r.Denied(acl.Write, acl.TransactionalID(transactionalID)), r.Denied(acl.Read, acl.Group(group)))
}
