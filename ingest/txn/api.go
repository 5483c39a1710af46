package txn

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/journal"
	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// Call is one question to a Coordinator: a Request or a Join.
type Call struct {
	// Request is one of: InitProducerID (with a transactional id), EndTxn,
	// DescribeTransactions (exactly one id), ListTransactions. Its version decides
	// what the answer may say. All that adds to a transaction, or asks whether
	// something is in it, is a Join: AddPartitionsToTxn, AddOffsetsToTxn, and what
	// leaders of partitions and coordinators of groups want to know.
	Request kmsg.Request
	// Join is asked when Request is nil.
	Join *Join
	// NewID is a producer id that nobody has, for InitProducerID, and for EndTxn
	// when the producer's epoch is ExhaustedEpoch or above. It may stay unused.
	// Below 0: there is none to be had; if one is needed the answer is
	// COORDINATOR_LOAD_IN_PROGRESS, which clients repeat.
	NewID int64
	// Reply, or Joined for a Join, is called exactly once, from within some later
	// call of the Coordinator, and must not block or call back. The response's
	// version is set to the request's.
	Reply  func(kmsg.Response)
	Joined func(Joined)
	// Done is closed when nobody waits for the answer any more; nil: somebody does.
	Done <-chan struct{}
}

// ExhaustedEpoch is the last epoch that a producer is given. The one above it is
// left for fencing him; then he needs a new id.
const ExhaustedEpoch = 1<<15 - 2

// Join asks for the transaction of a producer: whether partitions, or a group, take
// part in it.
type Join struct {
	TransactionalID string
	ProducerID      int64
	Epoch           int16
	// Add lets what is not in it yet take part, and begins a transaction if none is
	// under way: transactions v2 (KIP-890), AddPartitionsToTxn and AddOffsetsToTxn of
	// clients. Without, what does not take part gets TRANSACTION_ABORTABLE.
	Add bool
	// Announced: the producer asks itself (AddPartitionsToTxn, AddOffsetsToTxn). It learns no
	// number, and takes a yes to mean that its previous transaction has ended everywhere.
	// Such a Join never goes from broker to broker.
	Announced bool
	// Partitions, or Group, or neither: then nothing is added.
	Partitions []Partition
	Group      string
}

// Partition is a partition that takes part in a transaction. The topic's id says
// which; its name is for those who ask.
type Partition struct {
	Topic     metadata.TopicID
	Name      string
	Partition int32
}

// Joined answers a Join.
type Joined struct {
	// Err refuses the whole. It is what Kafka 4 says; versions that do not know
	// PRODUCER_FENCED or TRANSACTION_ABORTABLE are the caller's to serve.
	Err *kerr.Error
	// Number is the transaction's, from 1: with the producer's id it names the
	// transaction for ever.
	Number uint64
	// Partitions has an entry, nil or an error, for each of the Join's.
	Partitions []*kerr.Error
	// Group is nil or an error, for the Join's.
	Group *kerr.Error
}

// End is what the participants of a transaction are to be told: it has ended.
type End struct {
	TransactionalID string
	ProducerID      int64
	// Epoch is the markers': older ones are fenced from then on.
	Epoch            int16
	Number           uint64
	Commit           bool
	CoordinatorEpoch int32
	Partitions       []Partition
	Groups           []string
}

// Record and Write are what a Coordinator leaves to be replicated.
type (
	Write = journal.Write
)

// Options are a Coordinator's limits: Kafka's settings, under Kafka's names. Times
// are in milliseconds.
type Options struct {
	MaxTimeout         int64 // transaction.max.timeout.ms
	AbortInterval      int64 // transaction.abort.timed.out.transaction.cleanup.interval.ms
	IDExpiration       int64 // transactional.id.expiration.ms
	ExpirationInterval int64 // transaction.remove.expired.transaction.cleanup.interval.ms

	// What is more than these gets POLICY_VIOLATION.
	MaxIDs        int // transactional ids of the slot
	MaxPartitions int // partitions of one transaction
	MaxGroups     int // groups of one transaction

	// Slots is how many coordinator slots the cluster has: groups are described as
	// partitions of metadata.OffsetsTopic.
	Slots int
}

// OptionsOf returns the options that the brokers' settings come to; nil gives the
// defaults.
func OptionsOf(v *settings.Values) Options {
	return Options{
		MaxTimeout:         v.Int("transaction.max.timeout.ms"),
		AbortInterval:      v.Int("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
		IDExpiration:       v.Int("transactional.id.expiration.ms"),
		ExpirationInterval: v.Int("transaction.remove.expired.transaction.cleanup.interval.ms"),
		MaxIDs:             100_000,
		MaxPartitions:      10_000,
		MaxGroups:          1_000,
		Slots:              metadata.CoordinatorSlots,
	}
}
