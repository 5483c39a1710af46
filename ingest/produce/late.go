package produce

import (
	"context"
	"errors"
	"fmt"
	"time"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
	"thermocline/metadata"
)

var (
	// errLate means that a partition may take the batch after a short wait. No client sees it.
	errLate = errors.New("produce: the partition cannot take batches yet")
	// errStuck is returned without a wait, and therefore without the current leader: with one,
	// some clients would retry without a pause.
	errStuck = fmt.Errorf("%w, and that takes long", partition.ErrMoving)
)

// failedWaits remembers what a connection has waited for in vain. Only its reader uses it.
//
// A late batch is held until its producer can be told where to send it, because franz-go would
// otherwise wait up to five seconds for new metadata. But all later requests of the connection wait
// behind that batch, so none is held for a move or an election that makes no progress.
type failedWaits struct {
	moves      map[metadata.ShardID]overdueMove // the last one of each shard
	leaderless time.Time
}

type overdueMove struct {
	count uint64 // partition.Moves.Count, which tells it from later moves
	since time.Time
}

// awaitPartition waits for a partition that is being created or moved.
func (w *failedWaits) awaitPartition(ctx context.Context, partitions *backend.Partitions, target *backend.Target, wait *backend.Wait) (partition.View, error) {
	id := target.Shard
	moves := partition.MovesOf(target.Replica.State())
	last := w.moves[id]
	count := moves.Count()
	overdue := last.count == count
	if overdue && time.Since(last.since) >= stuckAfter && moves.Moving(target.Key) {
		return partition.View{}, errStuck
	}

	v, err := partitions.AwaitView(ctx, target, wait)
	if !overdue && errors.Is(err, partition.ErrMoving) {
		if w.moves == nil {
			w.moves = map[metadata.ShardID]overdueMove{}
		}
		w.moves[id] = overdueMove{count: count, since: time.Now()}
	}
	return v, err
}

// expectsLeader tells whether it is worth waiting for a shard's next leader.
func (w *failedWaits) expectsLeader(partitions *backend.Partitions, id metadata.ShardID) bool {
	return partitions.BetweenLeaders(id) && time.Since(w.leaderless) > leaderlessFor
}

// awaitLeader waits for a shard's next leader, and returns an error unless that is this broker.
func (w *failedWaits) awaitLeader(ctx context.Context, partitions *backend.Partitions, target backend.Target) error {
	if !awaitHandOver(ctx, partitions, target, &backend.Wait{Max: handOverWait}) {
		w.leaderless = time.Now()
	}
	return target.Leads()
}

func awaitHandOver(ctx context.Context, partitions *backend.Partitions, target backend.Target, wait *backend.Wait) bool {
	return partitions.Await(ctx, target, wait, func(t backend.Target) bool { return !partitions.BetweenLeaders(t.Shard) })
}

// awaitNextLeader waits until it is known where a batch must go that its shard has bounced. It
// returns false if the wait ends first.
func awaitNextLeader(ctx context.Context, partitions *backend.Partitions, res *result, move, handOver *backend.Wait) bool {
	target, err := partitions.Locate(res.topic, res.sequence.partition)
	switch {
	case err != nil: // The shard has left this broker.
		return true
	case errors.Is(res.err, partition.ErrMoving):
		return partitions.Await(ctx, target, move, partitions.HasLeft)
	}
	return awaitHandOver(ctx, partitions, target, handOver)
}
