package ingest

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/txn"
	"thermocline/ingest/wire"
)

// DescribeTransactions v0. Each transactional id is described by its own coordinator; one
// that is not here says NOT_COORDINATOR, and clients ask the one that is.
func describeTransactionsAPI(s *transactionHandler) wire.API {
	return wire.Handle(wire.API{Key: 65, Name: "DescribeTransactions", EntryBytes: 1024}, kmsg.NewPtrDescribeTransactionsRequest, s.handleDescribeTransactions)
}

func (s *transactionHandler) handleDescribeTransactions(r *wire.Request, req *kmsg.DescribeTransactionsRequest) {
	if !takeTurn(r) {
		return
	}
	ids := uniqueGroups(req.TransactionalIDs)
	if len(ids) > maxGroupsPerRequest {
		r.Abort(tooMany("transactional ids", len(ids), maxGroupsPerRequest))
		return
	}
	resp := kmsg.NewPtrDescribeTransactionsResponse()
	resp.TransactionStates = make([]kmsg.DescribeTransactionsResponseTransactionState, len(ids))
	finish := finishOnce(r)
	left := newCountdown(len(ids), func() { finish(resp) })
	size := answerSize{to: r}
	for i, id := range ids {
		one := kmsg.NewPtrDescribeTransactionsRequest()
		one.TransactionalIDs = ids[i : i+1]
		c := txn.Call{Request: one, Reply: func(from kmsg.Response) {
			to := &resp.TransactionStates[i]
			*to = from.(*kmsg.DescribeTransactionsResponse).TransactionStates[0]
			to.Topics = slices.DeleteFunc(to.Topics, func(t kmsg.DescribeTransactionsResponseTransactionStateTopic) bool { return hidden(r, t.Topic) })
			if !size.add(sizeOfTransaction(to)) {
				*to = kmsg.NewDescribeTransactionsResponseTransactionState()
				to.TransactionalID, to.ErrorCode = id, kerr.InvalidRequest.Code // to be asked for alone
			}
			left.one()
		}}
		if k := r.Denied(acl.Describe, acl.TransactionalID(id)); k != nil {
			c.Fail(k)
			continue
		}
		s.call(r, id, c)
	}
}

// sizeOfTransaction is about what a transaction takes in the answer.
func sizeOfTransaction(t *kmsg.DescribeTransactionsResponseTransactionState) int {
	n := 64 + len(t.TransactionalID)
	for i := range t.Topics {
		n += 64 + len(t.Topics[i].Topic) + 4*len(t.Topics[i].Partitions)
	}
	return n
}
