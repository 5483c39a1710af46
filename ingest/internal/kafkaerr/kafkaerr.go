// Package kafkaerr maps the errors of the layers below the protocol to Kafka's error codes.
// It is the only place where that is decided.
package kafkaerr

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/partition"
	"thermocline/ingest/partition/delivery"
	"thermocline/metadata"
	"thermocline/metadata/controller"
	"thermocline/metadata/settings"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// ErrNoShards means that no shard has been placed yet. The request is worth a retry.
var ErrNoShards = errors.New("ingest: no shard is placed yet")

// table is searched from the top, and the first match wins.
var table = []struct {
	err   error
	kafka *kerr.Error
}{
	// First, since it may wrap what has happened to the replica's log: a client told
	// CORRUPT_MESSAGE would send again to the same broker, instead of the leader.
	{shard.ErrStopped, kerr.NotLeaderForPartition},

	// Kafka 4 says so of every magic but 2.
	{batch.ErrMagic, kerr.InvalidRecord},
	{batch.ErrTooLarge, kerr.MessageTooLarge},
	{batch.ErrInvalidRecord, kerr.InvalidRecord},
	{batch.ErrTimestamp, kerr.InvalidTimestamp},
	{batch.ErrCodec, kerr.UnsupportedCompressionType},
	{batch.ErrCorrupt, kerr.CorruptMessage},
	{batch.ErrTruncated, kerr.CorruptMessage},

	{partition.ErrNotNextOffset, kerr.NotLeaderForPartition},
	{partition.ErrMoving, kerr.NotLeaderForPartition},
	{partition.ErrClosed, kerr.NotLeaderForPartition},
	{partition.ErrUnknownPartition, kerr.UnknownTopicOrPartition},
	{partition.ErrOutOfOrderSequence, kerr.OutOfOrderSequenceNumber},
	{partition.ErrFencedProducer, kerr.InvalidProducerEpoch},
	{partition.ErrUnknownProducer, kerr.UnknownProducerID},
	{partition.ErrDuplicateSequence, kerr.DuplicateSequenceNumber},
	{partition.ErrInvalidCommand, kerr.InvalidRequest},
	{partition.ErrNoTransaction, kerr.InvalidTxnState},
	{partition.ErrTransactionOpen, kerr.InvalidTxnState},
	// Retriable: a deposed coordinator may have named the transaction before, and the
	// present one is asked then; others end theirs, or fall silent; brokers are upgraded.
	{partition.ErrTransactionOver, kerr.NotEnoughReplicas},
	{partition.ErrTooManyTransactions, kerr.NotEnoughReplicas},
	{partition.ErrTooManyProducers, kerr.NotEnoughReplicas},
	{partition.ErrNotYetKnown, kerr.NotEnoughReplicas},
	{partition.ErrShareFenced, kerr.NotLeaderForPartition},
	{partition.ErrSharesFull, kerr.KafkaStorageError},
	{delivery.ErrNotAcquired, kerr.InvalidRecordState},
	{delivery.ErrNeverAcquired, kerr.InvalidRequest},
	{partition.ErrOffsetOutOfRange, kerr.OffsetOutOfRange},

	// Nothing is known to be written, or it may be: either way the producer
	// asks for the leader and sends again; sequences keep it exactly once.
	{shard.ErrNotLeader, kerr.NotLeaderForPartition},
	{shard.ErrNotReady, kerr.NotLeaderForPartition},
	{shard.ErrDropped, kerr.NotLeaderForPartition},
	{shard.ErrUnknownFate, kerr.NotLeaderForPartition},
	// Retriable, and clients wait before they send again.
	{shard.ErrLogFull, kerr.NotEnoughReplicas},
	{shard.ErrBusy, kerr.NotEnoughReplicas},
	{partition.ErrOvertakes, kerr.NotEnoughReplicas},
	{shard.ErrTooLarge, kerr.MessageTooLarge},

	{settings.ErrInvalid, kerr.InvalidConfig},
	{settings.ErrNotDynamic, kerr.InvalidRequest},
	{metadata.ErrExists, kerr.TopicAlreadyExists},
	{metadata.ErrNotFound, kerr.UnknownTopicOrPartition},
	{metadata.ErrInvalidTopic, kerr.InvalidTopicException},
	{metadata.ErrTooLarge, kerr.InvalidPartitions},
	{metadata.ErrFenced, kerr.RequestTimedOut},
	{metadata.ErrUnavailable, kerr.RequestTimedOut},
	{controller.ErrAssignment, kerr.InvalidReplicaAssignment},
	{ErrNoShards, kerr.BrokerNotAvailable},

	{object.ErrUnavailable, kerr.KafkaStorageError},
	{object.ErrDenied, kerr.KafkaStorageError},
	{object.ErrRefused, kerr.KafkaStorageError},
	{object.ErrNoBucket, kerr.KafkaStorageError},
	{object.ErrNotFound, kerr.KafkaStorageError},
	{object.ErrRange, kerr.KafkaStorageError},
	{object.ErrCorrupt, kerr.KafkaStorageError},
	{format.ErrCorrupt, kerr.KafkaStorageError},
	{context.DeadlineExceeded, kerr.RequestTimedOut},
	{context.Canceled, kerr.RequestTimedOut},
}

// Of returns the Kafka error for err, or nil for nil.
func Of(err error) *kerr.Error {
	if err == nil {
		return nil
	}
	if k, ok := errors.AsType[*kerr.Error](err); ok {
		return k
	}
	for i := range table {
		if errors.Is(err, table[i].err) {
			return table[i].kafka
		}
	}
	return kerr.UnknownServerError
}

// Code returns the Kafka error code for err, or 0 for nil.
func Code(err error) int16 {
	if k := Of(err); k != nil {
		return k.Code
	}
	return 0
}

// Message returns err's text for a response's message field, or nil for nil.
func Message(err error) *string {
	if err == nil {
		return nil
	}
	return new(err.Error())
}

// New returns an error that has the code of k and a text of its own.
func New(k *kerr.Error, text string) error { return &described{kafka: k, text: text} }

type described struct {
	kafka *kerr.Error
	text  string
}

func (e *described) Error() string { return e.text }
func (e *described) Unwrap() error { return e.kafka }

// KnownSince has the first versions of a request whose clients know PRODUCER_FENCED and
// TRANSACTION_ABORTABLE (KIP-890).
type KnownSince struct{ Fenced, Abortable int16 }

// Code returns the code of k for a client of the given version. Older clients get
// INVALID_PRODUCER_EPOCH and INVALID_TXN_STATE, which have the same effect on them.
func (v KnownSince) Code(k *kerr.Error, version int16) int16 {
	if k == nil {
		return 0
	}
	return v.Translate(k.Code, version)
}

// Translate is Code for a response that has its code already.
func (v KnownSince) Translate(code, version int16) int16 {
	switch {
	case code == kerr.ProducerFenced.Code && version < v.Fenced:
		return kerr.InvalidProducerEpoch.Code
	case code == kerr.TransactionAbortable.Code && version < v.Abortable:
		return kerr.InvalidTxnState.Code
	}
	return code
}
