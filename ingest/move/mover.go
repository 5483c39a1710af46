package move

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
)

const (
	// lookEvery is the pause between two looks for partitions that are wanted elsewhere.
	lookEvery = time.Second
	// frozenMax is how long partitions stay frozen at most before the source keeps them: well
	// below the 30 s after which clients give a request up.
	frozenMax = 10 * time.Second
	// answerMax is how long a source waits for a target to show that it is there.
	answerMax = 30 * time.Second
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

// Options are what a Mover works with.
type Options struct {
	ID    metadata.ShardID
	Shard Shard
	View  View
	Store metadata.Store
	// Stored returns a shard's state as its newest snapshot in the bucket has it.
	Stored func(context.Context, metadata.ShardID) (*partition.Set, error)
	// Movable tells whether the partitions of a topic can move.
	Movable func(*metadata.Topic) bool
	Now     func() time.Time
	Logger  *slog.Logger
}

// Mover is a shard's part in moves for one term of its leader. One goroutine calls Step and Look.
type Mover struct {
	Options
	moves partition.Moves
	// frozen is the move that this leader has frozen at since, and offered; while none is, since is
	// when it last asked a target.
	frozen partition.Transfer
	since  time.Time
	// last is the target that was asked last: they take turns.
	last metadata.ShardID
	// No move begins before restUntil; rest is how long the last pause was.
	restUntil time.Time
	rest      time.Duration
}

// New returns a Mover; Run has it work.
func New(o Options) *Mover {
	return &Mover{Options: o, moves: partition.MovesOf(o.Shard.State()), since: o.Now()}
}

// Run works until ctx ends, with the term.
func (m *Mover) Run(ctx context.Context, changes *metadata.Subscription) {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for unseen := true; ; {
		var err error
		select {
		case <-ctx.Done():
			return
		case <-changes.C:
			if unseen = true; changes.Take().Cluster {
				err = m.Step(ctx)
			}
		case <-tick.C:
			if err = m.Step(ctx); err == nil && unseen {
				unseen, err = m.Look(ctx)
			}
		}
		if err != nil && ctx.Err() == nil && !errors.Is(err, metadata.ErrFenced) {
			m.Logger.Debug("moving partitions, will try again", "error", err)
		}
	}
}

// Step takes the next step of the moves that the shard has a part in. Any step may fail, or be
// taken again, also by the next leader.
func (m *Mover) Step(ctx context.Context) error {
	rows := m.View.Cluster().Moves
	if err := m.thaw(ctx); err != nil {
		return err
	}
	patience := stepMax
	if m.frozen.Number != 0 {
		patience = frozenMax - m.Now().Sub(m.since)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err := m.receive(ctx, rows[m.ID])
	for _, to := range slices.Sorted(maps.Keys(rows)) {
		if rows[to].From == m.ID {
			err = errors.Join(err, m.send(ctx, rows[to]))
		}
	}
	return err
}

// tell writes the next phase of a move.
func (m *Mover) tell(ctx context.Context, row metadata.Move, phase metadata.MovePhase) error {
	row.Phase = phase
	return metadata.WriteMove(ctx, m.Store, row)
}
