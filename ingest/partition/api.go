package partition

import (
	"errors"

	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// Why a command is refused. ingest maps each to one Kafka error.
var (
	// ErrNotNextOffset: a batch was stamped for an offset or leader epoch that
	// is not the next; the log has gone on without it (NOT_LEADER_OR_FOLLOWER,
	// the client sends it again).
	ErrNotNextOffset = errors.New("partition: batch does not continue the log")
	// ErrInvalidCommand: a command breaks a limit or is of an unknown type.
	ErrInvalidCommand = errors.New("partition: invalid command")
	// ErrCorrupt: a payload or an image cannot be parsed.
	ErrCorrupt = errors.New("partition: corrupt")
	// ErrNewerVersion: a payload or an image was written by a newer binary.
	ErrNewerVersion       = errors.New("partition: written by a newer version")
	ErrUnknownPartition   = errors.New("partition: not in this shard")
	ErrPartitionExists    = errors.New("partition: exists already")
	ErrOutOfOrderSequence = errors.New("partition: out of order sequence number")
	ErrFencedProducer     = errors.New("partition: producer epoch is older than the current one")
	ErrUnknownProducer    = errors.New("partition: producer id unknown or expired")
	ErrDuplicateSequence  = errors.New("partition: duplicate older than the remembered batches")
	ErrOffsetOutOfRange   = errors.New("partition: offset out of range")
	ErrNotNextSegment     = errors.New("partition: tiering commit does not start at the tiered end")
	ErrStaleRows          = errors.New("partition: replacement names rows that are not current")
	// ErrNotYetKnown: not all brokers with a replica know such a command yet; it may
	// be proposed once they are upgraded (see Version).
	ErrNotYetKnown = errors.New("partition: not every replica's broker knows this command yet")
	// ErrGarbageFull: MaxGarbage names wait to be deleted. A commit without Garbage
	// is taken, and leaves the objects to the scrubber.
	ErrGarbageFull = errors.New("partition: too much garbage waits to be collected")
)

// Key names a partition across shards.
type Key = format.Key

// Commands: what Prepare understands (as pointers).
type (
	// Produce appends one batch that has passed the gate. Result: ProduceResult.
	Produce struct {
		Key   Key
		Batch batch.Batch // read only; stamped in the payload's copy
		Info  batch.Info  // with LogAppendTime, Prepare sets its MaxTimestamp to the time that the log has
		// NewEpoch: its transaction has an epoch of its own (KIP-890), so a producer of whom
		// nothing is known has written nothing in it, and must begin at sequence 0.
		NewEpoch bool
		// Transaction is the number of the transaction that the batch was accepted for; 0 stands for whichever is open.
		// The marker and the next transaction may overtake a batch that waits for its turn.
		Transaction uint64
		// Source names the connection that it came on, or is 0.
		Source uint64
		// Pipelined tells that its client may have an earlier batch under way on another connection, and retries in order.
		Pipelined bool
		// Follows tells that an earlier batch of its producer for this partition had no outcome yet when this one was
		// proposed. That one may be refused, so this one must not pass for the first of a producer that is unknown.
		Follows bool
		// Unconfirmed is set by Prepare if it takes a transactional batch for a duplicate. That holds
		// only once a quorum has confirmed the leader: a deposed one may have missed an abort.
		Unconfirmed bool
	}
	// CreatePartition adds a partition. Result: nil.
	CreatePartition struct {
		Key  Key
		Name string // topic name
		// EpochBase is added to the Raft term to form leader epochs.
		EpochBase int32
		Config    map[string]string
	}
	// DeletePartition drops a partition and its tail. Result: nil.
	DeletePartition struct{ Key Key }
	// SetConfig replaces a topic's config in this shard. Result: nil.
	SetConfig struct {
		Topic  metadata.TopicID
		Config map[string]string
		// Revision orders replacements; an older one is ignored.
		Revision int64
	}
	// DeleteRecords moves the log start up to Offset (-1: HW). Result: int64, the new log start.
	DeleteRecords struct {
		Key    Key
		Offset int64
	}
	// AllocateProducerIDs takes a block of Count ids. Result: int64, the first.
	AllocateProducerIDs struct{ Count int64 }
	// TierSegment commits an uploaded and verified segment. Row.ID is assigned
	// by apply. Result: format.SegmentID.
	TierSegment struct{ Row format.SegmentRow }
	// CommitRun adds a directory run that replaces Replaces (run ids), and the
	// fence object that goes with it. Result: nil.
	CommitRun struct {
		Run      format.RunRow
		Replaces []uint32
		Fence    format.FenceRow
		// Garbage names what nothing refers to once this is committed: 1 to
		// MaxGarbageNames, or none if it is left to the scrubber. With it, or if Run tells
		// its Bytes, Run must have the next free id, so that its fences were made of the
		// current ones. With it Run may have no object (no Key) if it has no page.
		Garbage []format.Name
	}
	// Collected says that what the commits up to index UpTo have left as garbage is
	// gone from the store, but for that of the commits at the indexes Spared, at most
	// MaxGarbageNames, ascending. Result: nil.
	Collected struct {
		UpTo   uint64
		Spared []uint64
	}
	// DropSegments makes garbage of up to MaxGarbageNames segments that are in no run, by ascending id.
	// The proposer has found none of their records to be needed. Ids of others are passed over. Result: nil.
	DropSegments struct{ IDs []uint64 }
	// MoveLogStarts moves the log starts of up to MaxMoves partitions, ascending by
	// Ref, none above its high watermark. Partitions that are gone or whose log
	// starts further up are passed over: so it may be repeated. Result: int, how many
	// were not.
	MoveLogStarts struct {
		Starts []LogStart
		// Owned has the leader refuse it if one of the partitions has been given to another shard:
		// from then on the borrower says what is needed. It is not written to the log.
		Owned bool
	}
	// LogStart is a log start to be.
	LogStart struct {
		Ref    format.PartitionRef
		Offset int64
		// Freed is by how much Bounds.ColdBytes, as the proposer saw it, is more than
		// the partition has in the store from Offset on. To correct ColdBytes after
		// DeleteRecords, which cannot know, name the current log start.
		Freed int64
	}
	// MarkCleaned notes how far up to MaxMoves partitions, ascending by Ref, have been
	// compacted. Partitions that are gone or were cleaned further are passed over.
	// Result: int, how many were not.
	MarkCleaned struct{ Partitions []Cleaned }
	// Cleaned is how far a partition has been compacted.
	Cleaned struct {
		Ref format.PartitionRef
		// UpTo is the first offset that was not looked at, at most the tiered end.
		UpTo int64
		// Bytes lie in the store below UpTo.
		Bytes int64
		// Freed is by how much Bounds.ColdBytes, as the proposer saw it, is more than
		// the partition has in the store now.
		Freed int64
	}
)

// ProduceResult is what a produce waiter gets.
type ProduceResult struct {
	BaseOffset int64
	LogStart   int64
	Epoch      int32
}

// View is one consistent look at a partition. Everything that answers a bound
// uses one View: its methods tell what was in the tail then, and its Manifest what
// was in the store, so that together they miss nothing and count nothing twice,
// whatever is committed meanwhile. A View keeps the rows that it has seen in
// memory: it is not for keeping.
type View struct {
	Key       Key
	Topic     string
	Ref       format.PartitionRef
	Config    map[string]string // immutable
	LogStart  int64
	TieredEnd int64 // first offset that is not in the store (LogStart if nothing is)
	HW        int64
	// LSO is the last stable offset: below it, each transaction's end is known.
	LSO    int64
	LogEnd int64
	Epoch  int32 // current leader epoch
	// LatestKnown is false while a new leader may not yet tell the log's end.
	LatestKnown         bool
	Manifest            *format.Manifest
	MaxTimestampTail    int64 // -1 when the tail is empty
	HotBytes, ColdBytes int64
	// CleanedTo is up to where compaction has finished. Gaps may lie above it too: see GapsBelow.
	CleanedTo int64

	// Loans are the stretches of the log that lie in the objects of former shards.
	Loans []format.Loan
	// Frozen: it is about to move, and takes no changes.
	Frozen bool

	// Shared with the state, which only appends to them and replaces them.
	tail   tail
	epochs []epochStart
	ended  []endedTransaction

	abandoned []endedTransaction
	shares    shares
}

// Bounds is what work in the background asks of a partition.
type Bounds struct {
	Ref format.PartitionRef
	// Exists is false once the partition has been deleted, and for ever then: all else
	// but Ref is zero.
	Exists    bool
	Key       Key
	Topic     string
	Config    map[string]string // immutable
	LogStart  int64
	TieredEnd int64
	HW        int64
	LogEnd    int64
	// Decided is the offset below which records are in the store with their transactions' markers.
	Decided  int64
	HotBytes int64
	// ColdBytes lie in the store from ColdFrom on. While that is below LogStart, some
	// of them are dead: a LogStart with Freed puts it right.
	ColdBytes, ColdFrom int64
	// CleanedTo is the first offset that compaction has not looked at; CleanBytes of
	// ColdBytes lie below it.
	CleanedTo, CleanBytes int64
	// WrittenBytes grows with each batch. It differs between replicas, so only its growth has a meaning.
	WrittenBytes int64
}

// What a sealed range consists of; tiering builds segments from it.
type (
	// TailRef is one batch of the tail: where its bytes are in an entry's payload.
	TailRef = format.TailRef
	// SealedPartition is one partition's share of a sealed range.
	SealedPartition = format.SealedPartition
	// SealRange is a range of the shard's log, whole entries, ready to become a segment.
	SealRange = format.SealRange
)
