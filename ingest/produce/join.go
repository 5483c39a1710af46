package produce

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/partition"
	"thermocline/ingest/txn"
	"thermocline/wal/batch"
)

// joiningBatch is a transactional batch whose transaction is not open in its partition yet.
type joiningBatch struct {
	command *partition.Produce
	target  backend.Target
	result  int
}

// openTransaction returns the number of the producer's open transaction in the partition, if it has the
// batch's epoch, else 0. If the epoch differs, only the coordinator knows whether the open transaction is
// an earlier one or the producer is fenced.
func openTransaction(target *backend.Target, b batch.Batch) uint64 {
	epoch, number, open := target.Replica.State().OpenTransaction(target.Key, b.ProducerID())
	if !open || epoch != b.ProducerEpoch() {
		return 0
	}
	return number
}

// join asks the transaction's coordinator whether the partitions take part, and under which
// number. It returns proposals that open the transaction and then append the batch. The
// connection's reader waits for the coordinator, so that the producer's later batches stay behind.
func (h *Handler) join(req *request, joining []joiningBatch) (proposals []proposal) {
	if len(joining) == 0 {
		return nil
	}

	first := joining[0].command.Batch
	join := txn.Join{
		TransactionalID: *req.msg.TransactionID,
		ProducerID:      first.ProducerID(),
		Epoch:           first.ProducerEpoch(),
		Add:             req.msg.Version >= implicitJoinVersion,
	}
	for _, j := range joining {
		b := j.command.Batch
		if b.ProducerID() != join.ProducerID || b.ProducerEpoch() != join.Epoch {
			req.refuse(joining, kafkaerr.New(kerr.InvalidProducerIDMapping, "the request's transactional batches are of more than one producer"))
			return nil
		}
		join.Partitions = append(join.Partitions, txn.Partition{Topic: j.target.Topic.ID, Name: j.target.Topic.Name, Partition: j.target.Key.Partition})
	}

	ctx, cancel := context.WithTimeout(req.wire.Context(), max(req.timeout(backend.JoinWait), queuePoll))
	joined := h.o.Transactions.Join(ctx, join)
	cancel()

	for i, j := range joining {
		refused := joined.Err
		if refused == nil {
			refused = joined.Partitions[i]
		}
		if refused != nil {
			req.refuse(joining[i:i+1], joinError(refused, req.msg.Version))
			continue
		}

		j.command.Transaction = joined.Number
		begin := &partition.BeginTransaction{Key: j.target.Key, ProducerID: join.ProducerID, Epoch: join.Epoch, Number: joined.Number}
		proposals = addCommand(proposals, &j.target, begin, backend.CommandBytes, noResult)
		proposals = addCommand(proposals, &j.target, j.command, len(j.command.Batch), j.result)
	}
	return proposals
}

// joinError returns what a producer gets when the coordinator refuses. As in Kafka, a temporary
// error becomes NOT_ENOUGH_REPLICAS, after which all clients retry at the same broker.
func joinError(k *kerr.Error, version int16) error {
	switch k.Code {
	case kerr.NotCoordinator.Code, kerr.CoordinatorNotAvailable.Code, kerr.CoordinatorLoadInProgress.Code,
		kerr.ConcurrentTransactions.Code, kerr.RequestTimedOut.Code:
		return kafkaerr.New(kerr.NotEnoughReplicas, "the transaction's coordinator has not confirmed the partition yet: "+k.Message)
	}

	known := kafkaerr.KnownSince{Fenced: maxVersion + 1, Abortable: abortableVersion} // No version knows PRODUCER_FENCED.
	return kafkaerr.New(kerr.TypedErrorForCode(known.Code(k, version)), "the transaction's coordinator refuses: "+k.Message)
}

// refuse fails batches that no shard will get.
func (req *request) refuse(joining []joiningBatch, err error) {
	for _, j := range joining {
		req.conn.refusals.note(req.results.sequence(j.result), err)
		req.results.fail(j.result, err)
	}
}
