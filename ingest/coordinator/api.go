package coordinator

import (
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/journal"
	"thermocline/ingest/partition"
	"thermocline/wal/shard"
)

// Replica is what a slot needs of this broker's replica of its shard.
type Replica interface {
	shard.Proposer
	State() *partition.Set
	Leadership() shard.Leadership
	ReadIndex(done func(error))
	// Subscribe calls fn, which does not block, at each change of leadership.
	Subscribe(fn func(shard.Leadership)) (cancel func())
}

// Call is what a Machine is asked or told.
type Call interface {
	// Fail answers a call that no Machine takes.
	Fail(err *kerr.Error)
	// ReadsOnly tells whether a deposed leader could answer wrongly: then leadership
	// is confirmed after the call has come.
	ReadsOnly() bool
	// Abandoned tells whether nobody waits any more for what a call that only reads
	// would say.
	Abandoned() bool
}

// Machine is a pure coordinator, as it runs in a slot. Times are in milliseconds.
// group.Coordinator says more of each method.
type Machine[C Call] interface {
	Load(key string, value []byte) error
	Loaded(now int64)
	// Refresh comes before calls are worked on, and after a wake: what has changed in the cluster since the last time, and how the machine is
	// set up, hold from now on. It must cost next to nothing when that is nothing.
	Refresh(now int64)
	Handle(now int64, call C)
	Tick(now int64)
	Deadline() (int64, bool)
	SetWall(now, wall int64)
	SetRoom(bytes int64)
	Writes() []journal.Write
	Written(number uint64)
	Unload(err *kerr.Error)
}

// Options say what a Runtime runs.
type Options[C Call] struct {
	// New makes a slot's machine for a term, with what holds in the cluster now. wake
	// has it refreshed soon; it may be called from anywhere.
	New func(term uint64, wake func()) Machine[C]
	// First is where the records of slot 0 are in its shard's state machine; those of
	// the others follow.
	First uint32
	// Damaged is what the log says where a record cannot be loaded.
	Damaged string
	// Now is the clock; nil is time.Now.
	Now    func() time.Time
	Logger *slog.Logger
}

// Limits of a slot.
const (
	// QueueMax bounds the calls that wait in a slot, of which some may wait for
	// a confirmation of leadership: thousands of members that all come back
	// after a failover.
	QueueMax = 4096
	// callsPerPass bounds the calls between two looks at what else has come.
	callsPerPass = 256
	// readSlice is how long calls that only read are answered before others have
	// their turn: the offsets of a large group take tens of milliseconds, and are
	// asked for with a few bytes.
	readSlice = 2 * time.Millisecond
	// inflightWrites and inflightBytes stop the intake of calls while so much is
	// on its way through the shard.
	inflightWrites = 4096
	inflightBytes  = 8 << 20
	// proposalBytes closes a proposal: the shard's queue takes 16 MiB.
	proposalBytes = 1 << 20
)

const (
	// stallRetry is the pause before a shard that had no room is asked again,
	// and stallMax how long that may go on before the slot is loaded anew.
	stallRetry = 5 * time.Millisecond
	stallMax   = 5 * time.Second
	// pauseMin and pauseMax bound the pause before a slot is loaded again; it
	// doubles until a write succeeds.
	pauseMin = 20 * time.Millisecond
	pauseMax = 5 * time.Second
	// closedPoll is the pause between two looks at whether a closed shard has opened.
	closedPoll = 250 * time.Millisecond
	// tickMin is the shortest pause between two looks at the timers.
	tickMin = time.Millisecond
	// fullFor is how long a shard that refused a write for want of room counts as
	// full, whatever it says.
	fullFor = 10 * time.Second
)

// Stats are a Runtime's counters.
type Stats struct {
	// Slots are led here now; Serving of them are loaded.
	Slots, Serving int
	// Queued calls wait now.
	Queued int
	// Since the start: calls taken, calls refused although the shard is led here,
	// slots loaded, groups or transactional ids that could not be read then, and slots
	// unloaded because a write failed.
	Calls, Refused, Loads, Damaged, WriteFailures int64
}
