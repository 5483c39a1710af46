package shard

import (
	"errors"
	"io"

	"thermocline/wal"
)

// ReplicaID names one data directory's replica of a shard; Raft's node id.
type ReplicaID uint64

// Kind tells what an entry's payload holds.
type Kind uint8

// KindItems is a sequence of items, each appended by one Prepare.
const KindItems Kind = 1

// Applied is one committed entry as the state machine sees it.
type Applied struct {
	Index, Term uint64
	Kind        Kind
	// TimeUnixMilli is the proposer's clock when it proposed: the only time
	// that apply may use.
	TimeUnixMilli int64
	// Payload is valid during the call only; its items are in order of Prepare.
	Payload []byte
}

// Acks says when a proposal's waiter is answered.
type Acks int8

const (
	// AcksAll waits for the acknowledgement bound (and apply).
	AcksAll Acks = -1
	// AcksNone is answered at once when the item is proposed.
	AcksNone Acks = 0
	// AcksLeader waits for the leader's own fsync.
	AcksLeader Acks = 1
	// AcksMemory is answered when all of three or more voters hold the entry in memory, and else
	// as AcksAll is. One replica may crash then without a loss, but not two.
	AcksMemory Acks = 2
)

// Prepared is the state machine's verdict on one command.
type Prepared struct {
	// Err refuses the command: nothing was appended, the waiter gets Err.
	Err error
	// Result is what the waiter will get, as far as known before apply: the
	// answer of AcksNone and AcksLeader, and of Final.
	Result any
	// Final answers the waiter at once (a duplicate of an applied item): nothing was appended.
	Final bool
	// SameAs, if not zero, is the ticket of an item still in flight that this
	// command repeats: the waiter shares that item's fate. Nothing was appended.
	SameAs uint64
}

// StateMachine is what a shard replicates. The shard's goroutine calls every
// method but Image.Encode. It is deterministic: Apply and Restore are pure
// functions of state and input; there is no clock, I/O or randomness inside.
type StateMachine interface {
	// Size bounds the bytes that Prepare will append for cmd.
	Size(cmd any) int
	// Prepare, on a leader, checks cmd against applied plus proposed state,
	// stamps it for term, and appends one item to payload, which has room for
	// Size(cmd). ticket identifies the item until it is applied or reset.
	Prepare(cmd any, term, ticket uint64, nowUnixMilli int64, payload []byte) ([]byte, Prepared)
	// Apply repeats every check and changes the state. It calls emit once for
	// each item in order: the outcome for the item's waiter. An error is
	// corruption (the payload cannot be parsed): the replica stops.
	Apply(e Applied, emit func(item int, result any, err error)) error
	// SkipEntry tells of an index that changes nothing: no-ops, configuration
	// changes and entries refused because they carry another proposer's term.
	SkipEntry(index, term uint64)
	// ResetProposed drops everything that is prepared and not applied.
	ResetProposed()
	// SetHW tells that every index up to and including hw is acknowledged
	// (never goes back; may exceed the applied index on followers) and whether
	// clients may be told of the end of the log (false from a change of leader
	// until the acknowledgement bound has reached the first entry of the term).
	SetHW(hw uint64, leaderReady bool)
	// TrimmableIndex is the last index whose data is in the object store.
	TrimmableIndex() uint64
	// Image returns an immutable view of the applied state, in O(changed).
	Image() Image
	// Restore replaces the state by an encoded image.
	Restore(r io.Reader) error
}

// Image is a frozen state; Encode may run on another goroutine.
type Image interface {
	Index() uint64
	SizeEstimate() int
	Encode(w io.Writer) error
}

// Class orders proposals by what a full log must still take.
type Class uint8

const (
	// ClassClient is client data: throttled from 75 % of the log's budget and
	// refused at 100 %.
	ClassClient Class = iota
	// ClassSystem is what frees a full log (tiering commits) or changes the
	// shard itself: never gated.
	ClassSystem
	// ClassControl is what clients need written in order to read, or to make room: groups,
	// offsets, deletions. It counts as client data, but passes while a volume is full.
	ClassControl
)

// Proposal is a unit of commands offered to a shard's leader: in a produce
// request, all batches for this shard.
type Proposal struct {
	Commands []any
	// Bytes is the sum of the commands' sizes, for the queue's bound.
	Bytes int
	Acks  Acks
	// Class says which part of the log's budget the commands may use.
	Class Class
	// Source names who proposes, such as a client's connection. Proposals of one source keep their order.
	// Sources take turns while the shard is busy.
	Source uint64
	// Inline lets Propose do the shard's work itself if the shard is idle, callbacks of any proposal
	// included. The caller must hold no lock that one of those takes.
	Inline bool
	// Copied, if not nil, is called exactly once, before or beside Done, when
	// every command has been copied or refused: the caller's buffers are free.
	Copied func()
	// Done gets one outcome for each command, exactly once, from the shard's
	// goroutine; it must not block. Outcomes belong to the callee.
	Done func(outcomes []Outcome)

	// foundBusy is set once ErrBusy has been counted, since callers try again and again.
	foundBusy bool
}

// Outcome is one command's fate.
type Outcome struct {
	Result any
	// Err is the state machine's refusal, or one of this package's: not
	// leader, dropped (nothing is known to have been written), unknown fate
	// (leadership was lost; it may or may not be in the log), log full, stopped.
	Err error
}

// Leadership is a replica's view of who leads.
type Leadership struct {
	Leader ReplicaID // 0 while unknown
	Term   uint64
	// Ready: this replica leads and has applied the first entry of its own term.
	Ready bool
	// Behind: this replica follows, and has for seconds lacked something that its leader has
	// acknowledged. Subscribers are not told of a change of this alone.
	Behind bool
	// Stale: Leader has sent nothing for seconds, so another may lead by now. A voter forgets such a
	// leader, but a replica that was removed would name it for ever. Subscribers are not told of this alone.
	Stale bool
	// Electing: the leader has missed a heartbeat or stepped down within the last three seconds, so
	// another is to be expected soon. Subscribers are not told of this alone.
	Electing bool
}

// PayloadView is a payload held for reading; Release it when the last byte has
// been used.
type PayloadView interface {
	Bytes() []byte
	Release()
}

// Log is the part of the WAL that a shard uses; wal.Writer implements it.
type Log interface {
	// Submit queues an append; appends of one shard complete in order.
	Submit(a *wal.Append)
	// ReadPayload returns the payload of a live entry from the log's files,
	// into a buffer that get lends (length n). It verifies the checksum.
	ReadPayload(s wal.ShardID, index, term uint64, get func(n int) []byte) ([]byte, error)
}

// What a waiter may get beside the state machine's refusals.
var (
	// ErrNotLeader: another replica leads, or nobody. Nothing was written.
	ErrNotLeader = errors.New("shard: not the leader")
	// ErrNotReady: this replica leads and may not yet take requests. Nothing was written.
	ErrNotReady = errors.New("shard: leader is not ready")
	// ErrDropped: the entry was refused before or at apply. Nothing was written.
	ErrDropped = errors.New("shard: proposal dropped")
	// ErrUnknownFate: leadership was lost; the commands may or may not be in the log.
	ErrUnknownFate = errors.New("shard: outcome unknown after a change of leader")
	// ErrLogFull: the log's budget is used up. Nothing was written.
	ErrLogFull = errors.New("shard: log budget is used up")
	// ErrTooLarge: the command exceeds the log's whole budget. Nothing was written.
	ErrTooLarge = errors.New("shard: larger than the log")
	// ErrInSync: a replica is to be removed that the in-sync set may still name.
	ErrInSync = errors.New("shard: the replica has not left the in-sync set")
	// ErrStopped: the replica is closed or out of service.
	ErrStopped = errors.New("shard: replica is out of service")
	// ErrBusy: a bounded queue is full.
	ErrBusy = errors.New("shard: queue is full")
	// ErrPayload: a payload is missing or does not match its descriptor.
	ErrPayload = errors.New("shard: payload mismatch")
	// ErrSnapshot: a snapshot file or stream is damaged or of another shape.
	ErrSnapshot = errors.New("shard: bad snapshot")
)
