package move

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/sleep"
)

const (
	// lookEvery is the pause between two looks for partitions that are wanted elsewhere.
	lookEvery = time.Second
	// frozenMax is how long partitions stay frozen at most before the source keeps them: well
	// below the 30 s after which clients give a request up.
	frozenMax = 10 * time.Second
	// answerMax is how long another shard's leader is waited for.
	answerMax = 5 * time.Second
	// idleAfter is how long a shard must have taken no records for its moves to need no pause.
	idleAfter = 10 * time.Second
	// stepMax bounds what is done while nothing is frozen.
	stepMax = 5 * time.Minute
	// restMin and restMax bound the pause after a move that failed; it doubles.
	restMin, restMax = 2 * time.Second, 10 * time.Minute
)

// Shard is one that is led here.
type Shard interface {
	State() *partition.Set
	// Commit proposes a command, and returns its result once it is acknowledged.
	Commit(ctx context.Context, command any) (any, error)
	// Confirm returns once State has all that any leader has acknowledged before the call.
	Confirm(ctx context.Context) error
	// Seal brings all records that are acknowledged into the store.
	Seal(ctx context.Context) error
	// Archive brings a snapshot of all that is applied into the store.
	Archive(ctx context.Context) error
}

// View is what is read of the metadata; it may be old. metadata.View is one.
type View interface {
	Cluster() *metadata.Cluster
	Cuts() *metadata.Cuts
	Topics() []*metadata.Topic
	TopicByID(metadata.TopicID) *metadata.Topic
	WasDeleted(metadata.TopicID) bool
}

// Peers are the other shards and brokers. Exchange is one.
type Peers interface {
	// Ask returns the Mover.Answer of a shard's leader. After an error it may have been heard or not.
	Ask(ctx context.Context, to metadata.ShardID, q Question) (Answer, error)
	// Announce tells all brokers that can be reached.
	Announce(ctx context.Context, n *Notice)
}

// Stats count what the shards of a broker have done as sources, since its start.
type Stats struct {
	// Given moves have carried Partitions; Failed ones are tried again, or cannot be made.
	Given, Partitions, Failed atomic.Int64
	// FrozenNanos is how long writers had to wait for all of them.
	FrozenNanos atomic.Int64
}

// Options are what a Mover works with.
type Options struct {
	ID    metadata.ShardID
	Term  uint64
	Shard Shard
	View  View
	Store metadata.Store
	Peers Peers
	// Pace and Stats are shared by the shards of a broker.
	Pace  *Pace
	Stats *Stats
	// Stored returns a shard's state as its newest snapshot in the bucket has it.
	Stored func(context.Context, metadata.ShardID) (*partition.Set, error)
	// Intend is Intents.Write.
	Intend func(context.Context, Attempt, *partition.Intent) error
	// Retire fences the transactional producers of a copy that is offered a second time: its target
	// has served it, and lost what came of that. It may be nil.
	Retire func(*partition.Set)
	// Pause keeps the shard's producers waiting until resume is called. It may be nil.
	Pause  func() (resume func())
	Now    func() time.Time
	Logger *slog.Logger
}

// Mover is a shard's part in moves for one term of its leader. One goroutine calls Step and Look.
type Mover struct {
	Options
	moves partition.Moves
	inbox inbox
	// notice is that of the last move, while brokers may lack it; served is when its target last
	// heard of it.
	notice atomic.Pointer[Notice]
	served time.Time
	// batches is how many the shard had taken when it was last seen written to.
	batches int64
	written time.Time
	// last is the target that was asked last: they take turns.
	last metadata.ShardID
	// sealTook is how long the last seal before a freeze has taken.
	sealTook time.Duration
	// warned is when the log last told of a move that is in doubt.
	warned time.Time
	// attempt is that of the last intent.
	attempt Attempt
	// resting has the targets whose last move has failed.
	resting map[metadata.ShardID]rest
}

// rest is the pause after a move that failed.
type rest struct {
	length time.Duration
	until  time.Time
}

// New returns a Mover; Run has it work.
func New(o Options) *Mover {
	return &Mover{Options: o, moves: partition.MovesOf(o.Shard.State()), attempt: Attempt{Term: o.Term}, resting: map[metadata.ShardID]rest{}}
}

// Run works until ctx ends, with the term. It calls Release at an interval.
func (m *Mover) Run(ctx context.Context, changes *metadata.Subscription, release time.Duration) {
	var beside sync.WaitGroup
	defer beside.Wait()
	beside.Go(func() {
		for sleep.For(ctx, sleep.UntilNext(lookEvery)) {
			m.remind(ctx)
		}
	})
	beside.Go(func() {
		for sleep.For(ctx, max(release, lookEvery)) {
			if err := m.Release(ctx); err != nil && ctx.Err() == nil {
				m.Logger.Debug("releasing the records of moved partitions failed; will retry", "error", err)
			}
		}
	})
	rows := m.rows()
	tick := time.NewTimer(sleep.UntilNext(lookEvery))
	defer tick.Stop()
	for unseen := true; ; {
		var err error
		select {
		case <-ctx.Done():
			return
		case <-changes.C:
			changes.Take()
			unseen = true
			if now := m.rows(); now != rows {
				rows, err = now, m.Step(ctx)
			}
		case <-tick.C:
			tick.Reset(sleep.UntilNext(lookEvery))
			if err = m.Step(ctx); err == nil && unseen {
				unseen, err = m.Look(ctx)
			}
		}
		if err != nil && ctx.Err() == nil && !errors.Is(err, metadata.ErrFenced) {
			m.Logger.Debug("moving partitions failed; will retry", "error", err)
		}
	}
}

// rows is the newest revision of the moves that the shard has a part in.
func (m *Mover) rows() (revision int64) {
	for _, row := range m.View.Cluster().Moves {
		if row.From == m.ID || row.To == m.ID {
			revision = max(revision, row.Revision)
		}
	}
	return revision
}

// Step takes the next step of the moves that the shard has a part in. Any step may fail, or be
// taken again, also by the next leader.
func (m *Mover) Step(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepMax)
	defer cancel()
	if n := m.Shard.State().Stats().Batches; n != m.batches {
		m.batches, m.written = n, m.Now()
	}
	var err error
	out, _ := m.moves.Pending()
	if out.Number != 0 {
		err = m.settle(ctx, out)
	}
	return errors.Join(err, m.inquire(ctx), m.store(ctx, m.View.Cluster().Moves[m.ID]), m.finish(ctx, out))
}

// ask asks the shard at the other end of a move.
func (m *Mover) ask(ctx context.Context, t partition.Transfer, q Question) (Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, answerMax)
	defer cancel()
	q.Transfer = partition.Transfer{Shard: uint32(m.ID), Number: t.Number}
	return m.Peers.Ask(ctx, metadata.ShardID(t.Shard), q)
}

// commit commits a command whose result is a truth.
func (m *Mover) commit(ctx context.Context, command any) (bool, error) {
	result, err := m.Shard.Commit(ctx, command)
	return err == nil && result == true, err
}

// tell writes the next phase of a move.
func (m *Mover) tell(ctx context.Context, row metadata.Move, phase metadata.MovePhase) error {
	row.Phase = phase
	return metadata.WriteMove(ctx, m.Store, row)
}
