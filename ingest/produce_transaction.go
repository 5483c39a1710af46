package ingest

import (
	"cmp"
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/partition"
	"thermocline/ingest/txn"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// A partition takes a transactional batch only into a transaction that is open there. The
// first one of a transaction finds it closed: then its coordinator is asked whether the
// partition takes part, and under which number, and the transaction is opened by the same
// proposal that brings the batch. The connection's reader waits for that, so that what the
// producer has sent after it stays behind it.

// implicitPartitions is the first version of Produce that adds its partitions to the
// transaction; clients of older ones have said AddPartitionsToTxn.
const implicitPartitions = 12

var produceErrors = knownSince{fenced: 14, abortable: 11} // no version knows PRODUCER_FENCED

// joiningBatch is a batch that waits for its transaction.
type joiningBatch struct {
	cmd    *partition.Produce
	where  target
	result int
}

// isOpen tells whether the producer's transaction is open in the partition with the
// batch's epoch. With another one it is that of an earlier transaction, or the producer is
// fenced; the coordinator knows.
func isOpen(where *target, b batch.Batch) bool {
	epoch, _, open := where.replica.State().OpenTransaction(where.key, b.ProducerID())
	return open && epoch == b.ProducerEpoch()
}

// join brings the batches into the transaction that they have waited for.
func (op *produceOp) join() {
	if len(op.joining) == 0 {
		return
	}
	joining := op.joining
	op.joining = nil
	first := joining[0].cmd.Batch
	ask := txn.Join{TransactionalID: *op.req.TransactionID, ProducerID: first.ProducerID(), Epoch: first.ProducerEpoch(), Add: op.req.Version >= implicitPartitions}
	for i := range joining {
		b := joining[i].cmd.Batch
		if b.ProducerID() != ask.ProducerID || b.ProducerEpoch() != ask.Epoch {
			op.refuse(joining, refuse(kerr.InvalidProducerIDMapping, "the request's transactional batches are of more than one producer"))
			return
		}
		ask.Partitions = append(ask.Partitions, takesPart(joining[i].where.row, joining[i].where.key.Partition))
	}
	ctx, cancel := context.WithTimeout(op.r.Context(), min(joinWait, max(op.timeout(), queuePoll)))
	joined := op.srv.transactions.Join(ctx, ask)
	cancel()
	var groups []produceGroup
	for i := range joining {
		j := &joining[i]
		k := joined.Err
		if k == nil {
			k = joined.Partitions[i]
		}
		if k != nil {
			op.refuse(joining[i:i+1], joinError(k, op.req.Version))
			continue
		}
		begin := &partition.BeginTransaction{Key: j.where.key, ProducerID: ask.ProducerID, Epoch: ask.Epoch, Number: joined.Number}
		groups = addTo(groups, begin, commandBytes, j.where.replica, -1)
		groups = addTo(groups, j.cmd, len(j.cmd.Batch), j.where.replica, j.result)
	}
	op.propose(groups)
}

// joinError is what a producer is told when its transaction's coordinator refuses. What
// passes is NOT_ENOUGH_REPLICAS, as in Kafka: all clients send again then, to the same
// broker.
func joinError(k *kerr.Error, version int16) error {
	switch k.Code {
	case kerr.NotCoordinator.Code, kerr.CoordinatorNotAvailable.Code, kerr.CoordinatorLoadInProgress.Code, kerr.ConcurrentTransactions.Code, kerr.RequestTimedOut.Code:
		return refuse(kerr.NotEnoughReplicas, fmt.Sprintf("the transaction's coordinator does not answer for the partition yet: %s", k.Message))
	}
	return refuse(kerr.TypedErrorForCode(produceErrors.code(k, version)), fmt.Sprintf("the transaction's coordinator refuses: %s", k.Message))
}

// refuse ends batches that no shard gets.
func (op *produceOp) refuse(joining []joiningBatch, err error) {
	op.mu.Lock()
	defer op.mu.Unlock()
	for i := range joining {
		res := &op.results[joining[i].result]
		clientOf(op.r).refusals.note(res.place, err)
		if !op.answered {
			res.done, res.err, res.logStart = true, err, -1 // it was not compared with the log
		}
	}
}

// failure is why the i-th command has failed, or nil. A batch whose transaction could not
// be opened fails for that reason, and so does a copy behind one that has failed.
func (g *produceGroup) failure(outcomes []shard.Outcome, i int) error {
	err := outcomes[i].Err
	if err == nil || g.results[i] < 0 {
		return err
	}
	for ; i > 0 && g.results[i-1] < 0; i-- {
		err = cmp.Or(outcomes[i-1].Err, err)
	}
	return err
}
