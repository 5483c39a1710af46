package ingest

import (
	"cmp"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/group"
	"thermocline/ingest/txn"
	"thermocline/ingest/wire"
)

// ListTransactions v0-2. Each broker lists the transactional ids that it coordinates;
// clients ask all brokers. v1 adds a filter by duration, v2 one by a pattern of
// transactional ids (KIP-1152).
func listTransactionsAPI(s *transactionHandler) wire.API {
	return wire.Handle(wire.API{Key: 66, Name: "ListTransactions", Max: 2}, kmsg.NewPtrListTransactionsRequest, s.handleListTransactions)
}

// transactionStates are Kafka's names of the states of a transaction.
var transactionStates = []string{
	"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence",
}

func (s *transactionHandler) handleListTransactions(r *wire.Request, req *kmsg.ListTransactionsRequest) {
	if !takeTurn(r) {
		return
	}
	resp := kmsg.NewPtrListTransactionsResponse()
	matches, k := transactionFilter(req)
	if k != nil {
		resp.ErrorCode = k.Code
		r.Finish(resp)
		return
	}
	for _, state := range req.StateFilters {
		if !slices.Contains(transactionStates, state) {
			resp.UnknownStateFilters = append(resp.UnknownStateFilters, state)
		}
	}
	var mu sync.Mutex // the slots answer from goroutines of their own
	slots := s.coordinators.Slots()
	listed := trackListedSlots(len(s.cluster.CoordinatorSlots()), &req.UnknownTags, &resp.UnknownTags)
	stop := abortWithConnection(r)
	left := newCountdown(len(slots), func() {
		stop()
		r.FinishLater(func() kmsg.Response { // the connection's writer sorts out, no coordinator
			if hidesAProducer(r, req, resp) {
				resp.TransactionStates, resp.ErrorCode = nil, kerr.TransactionalIDAuthorizationFailed.Code
			}
			s.sortOut(r, resp, matches)
			return resp
		})
	})
	add := func(slot uint32, from kmsg.Response) {
		l := from.(*kmsg.ListTransactionsResponse)
		r.Announce(len(l.TransactionStates) * listedBytes)
		mu.Lock()
		resp.TransactionStates = append(resp.TransactionStates, l.TransactionStates...)
		resp.ErrorCode = max(resp.ErrorCode, listError(l.ErrorCode))
		listed.add(slot)
		mu.Unlock()
		left.one()
	}
	for _, slot := range slots {
		one := *req
		one.TransactionalIDPattern = nil
		c := txn.Call{Request: &one, Reply: func(from kmsg.Response) { add(slot, from) }}
		k := s.coordinators.SubmitSlot(slot, held(r, c))
		if k == nil {
			continue
		}
		r.Release()
		// A slot that has just moved away is another broker's to list.
		if k.Code == kerr.NotCoordinator.Code {
			left.one()
			continue
		}
		c.Fail(k)
	}
}

// hidesAProducer tells that a client asks for a complete list of some producers' ids, and may not see one of them.
// If that id were just left out, `txn find-hanging` would take its live transaction for a hanging one.
func hidesAProducer(r *wire.Request, req *kmsg.ListTransactionsRequest, resp *kmsg.ListTransactionsResponse) bool {
	if !asksForListedSlots(&req.UnknownTags) || len(req.ProducerIDFilters) == 0 {
		return false
	}
	return slices.ContainsFunc(resp.TransactionStates, func(t kmsg.ListTransactionsResponseTransactionState) bool {
		return !r.Could(acl.Describe, acl.TransactionalID(t.TransactionalID))
	})
}

// sortOut leaves the ids that the client may see and has asked for, in order. An expression
// that takes too long is refused: with long ids it could go on for hours.
func (s *transactionHandler) sortOut(r *wire.Request, resp *kmsg.ListTransactionsResponse, matches func(id string) bool) {
	until, late := s.now().Add(patternWait), false
	resp.TransactionStates = slices.DeleteFunc(resp.TransactionStates, func(t kmsg.ListTransactionsResponseTransactionState) bool {
		late = late || matches != nil && s.now().After(until)
		return late || !r.Could(acl.Describe, acl.TransactionalID(t.TransactionalID)) || matches != nil && !matches(t.TransactionalID)
	})
	if late {
		resp.TransactionStates, resp.ErrorCode = nil, kerr.InvalidRegularExpression.Code
	}
	slices.SortFunc(resp.TransactionStates, func(a, b kmsg.ListTransactionsResponseTransactionState) int {
		return cmp.Compare(a.TransactionalID, b.TransactionalID)
	})
}

// transactionFilter checks a request's filters, and returns that by an expression, which must
// match the whole of an id, as in Kafka; nil for none, or an empty one.
func transactionFilter(req *kmsg.ListTransactionsRequest) (matches func(id string) bool, _ *kerr.Error) {
	p := req.TransactionalIDPattern
	switch {
	case len(req.StateFilters) > maxFilterNames || len(req.ProducerIDFilters) > maxFilterProducers:
		return nil, kerr.InvalidRequest
	case p == nil || *p == "":
		return nil, nil
	case len(*p) > maxPattern:
		return nil, kerr.InvalidRegularExpression
	}
	whole, _, err := group.CompileRegex(*p)
	if err != nil {
		return nil, kerr.InvalidRegularExpression
	}
	return whole.MatchString, nil
}
