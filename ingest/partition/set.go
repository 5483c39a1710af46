package partition

import (
	"sync"

	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/wal/shard"
)

// A shard's log begins after BootstrapIndex: every replica starts there, in
// BootstrapTerm, with an empty state.
const (
	BootstrapIndex = format.FirstIndex - 1
	BootstrapTerm  = 1
)

// Options configure a Set.
type Options struct {
	// Shard is the shard's number, below MaxShard.
	Shard uint32
	// Known tells the newest Version that the brokers of all replicas know; nil: this
	// one's. The shard's goroutine asks it, before it prepares a command that is newer
	// than version 1.
	Known func() int
}

// Set is one shard replica's partitions: the replicated state, which the
// shard's goroutine alone changes, and the read side, for any number of
// goroutines. It only sequences its parts, each of which keeps one rule.
//
// Who may call what: the methods of shard.StateMachine belong to the shard's
// goroutine (Image.Encode to any). All other methods are safe everywhere.
//
// Locks: mu guards everything that readers see; the shard's goroutine holds it
// to write, and reads without it, since nobody else writes. Callbacks (emit,
// waking) happen after mu is released. The watchers have a lock of their own,
// which is never held together with mu.
type Set struct {
	mu sync.RWMutex
	stateMachine
	// restored counts Restores, for Seal to notice one.
	restored uint64

	watch watchers
}

// stateMachine turns commands into entries (prepare.go) and entries into state (apply.go). It
// knows neither locks nor readers: it notes whom a change concerns, and Set wakes them.
//
// Rules: preparing changes only what is proposed. Applying repeats every check, and its outcome
// follows from the applied state and the entry alone, so it is the same on every replica.
type stateMachine struct {
	opt Options
	// forgives is a planted bug (see Planted): which refusals are ignored. nil in use.
	forgives func(error) bool

	// What readers see.
	applied applied
	bound   bound
	counts  Stats // since the start; Stats adds what there is now

	// Of the shard's goroutine alone.
	proposed proposed
	changes  changes
	outcomes []outcome
}

// applied is what the entries up to index have made: equal on every replica, and
// what an image holds.
type applied struct {
	index, term uint64 // of the last entry applied or skipped
	clock       clock
	ids         producerIDs
	parts       table
	tails       entries
	store       directory
	slots       slots
	expiry      expiry
	moves       moves
	revival     revival // not in an image
	// transactional: a transaction has begun or ended here at some time.
	transactional bool
	// closed is the token of the Close in force, or 0.
	closed uint64
}

type outcome struct {
	result any
	err    error
}

var _ shard.StateMachine = (*Set)(nil)

// NewSet returns an empty state at BootstrapIndex.
func NewSet(o Options) *Set {
	return &Set{stateMachine: stateMachine{opt: o, applied: newApplied(o.Shard), bound: bound{index: BootstrapIndex}}}
}

// newApplied is the state of a new shard.
func newApplied(shard uint32) applied {
	return applied{
		index: BootstrapIndex, term: BootstrapTerm,
		ids: producerIDs{shard: shard},
		parts: table{
			nextRef: 1, topics: make(map[metadata.TopicID]*topic),
			byKey: make(map[Key]*part), lent: make(map[Key][]*part), byRef: make(map[format.PartitionRef]*part),
		},
		store:  directory{manifest: &format.Manifest{Shard: shard, TieredIndex: BootstrapIndex}, nextSegment: 1, nextRun: 1},
		slots:  slots{byNumber: make(map[uint32]slotState)},
		expiry: expiry{most: ProducersMax, after: ProducerExpiryMilli},
	}
}

// locked runs fn under the state's lock, which a panic does not leave held: the
// replica is out of service then, and its readers go on to be told so.
func (s *Set) locked(fn func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn()
}

// let passes a check's refusal on.
func (s *stateMachine) let(refusal error) error {
	if refusal != nil && s.forgives != nil && s.forgives(refusal) {
		return nil
	}
	return refusal
}

// SkipEntry implements shard.StateMachine.
func (s *Set) SkipEntry(index, term uint64) {
	s.mu.Lock()
	s.applied.index, s.applied.term = max(s.applied.index, index), max(s.applied.term, term)
	s.mu.Unlock()
}

// TrimmableIndex implements shard.StateMachine: everything below the oldest
// entry of which a row is still only here. Whatever else entries hold, such as
// coordinator records, is in the image, and needs no segment.
func (s *Set) TrimmableIndex() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if oldest, ok := s.applied.tails.oldest(); ok {
		return oldest - 1
	}
	return s.applied.index
}

// SetHW implements shard.StateMachine. Its work follows the partitions that
// were written between the old bound and the new one, not their number.
func (s *Set) SetHW(hw uint64, leaderReady bool) {
	if hw <= s.bound.index && leaderReady == s.bound.ready {
		return
	}
	s.locked(func() {
		s.bound.raise(hw, &s.changes)
		if leaderReady != s.bound.ready {
			s.bound.ready = leaderReady
			s.changes.all = true // whoever waits for the log's end, or asked a leader
		}
	})
	s.watch.wake(&s.changes)
}
