package ingest

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/txn"
	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// Transactions runs the coordinators of transactional ids in the slots that this broker
// leads, and asks those of others.
type Transactions interface {
	// Submit hands a call to the coordinator of the transactional id's slot, without
	// blocking. Nil: the call is answered exactly once. Else the reason why not, and it
	// never is: kerr.NotCoordinator, kerr.CoordinatorLoadInProgress or
	// kerr.CoordinatorNotAvailable.
	Submit(transactionalID string, c txn.Call) *kerr.Error
	// Slots lists the slots whose coordinators work here, in order.
	Slots() []uint32
	// SubmitSlot is Submit for a slot: ListTransactions asks all of them.
	SubmitSlot(slot uint32, c txn.Call) *kerr.Error
	// Join asks the id's coordinator, wherever it is, and asks again while it moves,
	// until ctx ends.
	Join(ctx context.Context, j txn.Join) txn.Joined
}

// transactionHandler carries requests about transactions to their coordinators. Topics
// that do not exist are seen to here.
type transactionHandler struct {
	*partitions
	coordinators Transactions
	groups       Coordinators
	ids          ProducerIDs
	now          func() time.Time
}

// call hands a call to the coordinator of a transactional id. Its answer, or the reason
// why there is none, comes as the call says.
func (s *transactionHandler) call(r *wire.Request, transactionalID string, c txn.Call) {
	if transactionalID == "" {
		c.Fail(kerr.InvalidRequest)
		return
	}
	if _, describes := c.Request.(*kmsg.DescribeTransactionsRequest); !describes && backend.Closed(s.Partitions) != nil {
		c.Fail(kerr.CoordinatorNotAvailable)
		return
	}
	if k := s.coordinators.Submit(transactionalID, held(r, c)); k != nil {
		r.Release()
		c.Fail(k)
	}
}

// held is the call with the request's frame held until it is answered, so that what is
// not worked on yet stays within the byte budget.
func held(r *wire.Request, c txn.Call) txn.Call {
	r.Hold()
	c.Done = r.Context().Done()
	if reply := c.Reply; reply != nil {
		c.Reply = func(resp kmsg.Response) {
			r.Release()
			reply(resp)
		}
	}
	if joined := c.Joined; joined != nil {
		c.Joined = func(j txn.Joined) {
			r.Release()
			joined(j)
		}
	}
	return c
}

// newProducerID is an id that nobody has, or -1 if there is none to be had now.
func (s *transactionHandler) newProducerID(ctx context.Context) int64 {
	id, err := s.ids.AllocateProducerID(ctx)
	if err != nil {
		return -1
	}
	return id
}

// takesPart names a partition for its transaction's coordinator.
func takesPart(row *metadata.Topic, p int32) txn.Partition {
	return txn.Partition{Topic: row.ID, Name: row.Name, Partition: p}
}

// finishOnce answers with a response that a coordinator gives, unless the connection
// ends first: nobody waits then.
func finishOnce(r *wire.Request) func(kmsg.Response) {
	stop := abortWithConnection(r)
	return func(resp kmsg.Response) {
		stop()
		finishGroup(r, resp)
	}
}
