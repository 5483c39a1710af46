package move

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// forward mends the rows that name this shard for partitions that it has given away, or that
// have come back with another epoch base than a row from a backup tells.
func (m *Mover) forward(ctx context.Context) error {
	names := map[string]bool{}
	for _, l := range m.moves.Lent() {
		if m.misplaced(m.View.TopicByID(l.Key.Topic), l) {
			names[l.Topic] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		_, err := metadata.UpdateTopic(ctx, m.Store, name, func(t *metadata.Topic) error {
			// The state must be newer than the row: a partition may have come back under another leader.
			if err := m.Shard.Confirm(ctx); err != nil {
				return err
			}
			for _, l := range m.moves.Lent() {
				if m.misplaced(t, l) {
					t.Moved(l.Key.Partition, metadata.ShardID(l.Heir), l.EpochBase)
				}
			}
			return nil
		})
		if err != nil && !errors.Is(err, metadata.ErrNotFound) {
			return err
		}
	}
	return nil
}

func (m *Mover) misplaced(t *metadata.Topic, l partition.Lent) bool {
	return l.Heir != 0 && owner(t, l.Key) == m.ID && (l.Heir != uint32(m.ID) || l.EpochBase != t.EpochBase(l.Key.Partition))
}

// owner is the shard that a row names for a partition; 0 if it is not that partition's row.
func owner(t *metadata.Topic, k partition.Key) metadata.ShardID {
	if t == nil || t.ID != k.Topic {
		return 0
	}
	return t.ShardOf(k.Partition)
}

// forgetDeleted drops what has arrived of a topic after the shard had let go of that.
func (m *Mover) forgetDeleted(ctx context.Context) error {
	if !m.moves.Any() {
		return nil
	}
	for _, t := range m.Shard.State().Topics() {
		if m.View.WasDeleted(t.ID) {
			if _, err := m.Shard.Commit(ctx, &partition.ForgetTopic{Topic: t.ID}); err != nil {
				return err
			}
		}
	}
	return nil
}

// Release lets go of the records that the shard lends, as far as they lie below their partitions'
// log starts. It goes by the borrowers' snapshots in the bucket, so that no cut has a partition
// that needs more than its lender has. It sees to it that the rest can be found. It may be called
// beside Run.
func (m *Mover) Release(ctx context.Context) (errs error) {
	byOwner := map[metadata.ShardID][]partition.Lent{}
	for _, l := range m.moves.Lent() {
		if id := owner(m.View.TopicByID(l.Key.Topic), l.Key); id != 0 && l.LogStart < l.End {
			byOwner[id] = append(byOwner[id], l)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(byOwner)) {
		errs = errors.Join(errs, m.release(ctx, id, byOwner[id]))
	}
	if len(byOwner) > 0 {
		errs = errors.Join(errs, m.keepFindable(ctx))
	}
	return errs
}

// keepFindable stores a snapshot if the shard's newest cannot be read: borrowers find their
// records by it, and a shard that has nothing new would never store another.
func (m *Mover) keepFindable(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepMax)
	defer cancel()
	_, err := m.Stored(ctx, m.ID)
	if err == nil || ctx.Err() != nil {
		return err
	}
	m.Logger.Warn("the shard's newest snapshot in the store cannot be read, and is stored anew", "error", err)
	return m.Shard.Archive(ctx)
}

func (m *Mover) release(ctx context.Context, borrower metadata.ShardID, lent []partition.Lent) error {
	ctx, cancel := context.WithTimeout(ctx, stepMax)
	defer cancel()
	theirs, err := m.Stored(ctx, borrower)
	if err != nil {
		return err
	}
	var starts []partition.LogStart
	for _, l := range lent {
		if v, ok := theirs.View(l.Key); ok && v.LogStart > l.LogStart {
			starts = append(starts, partition.LogStart{Ref: l.Ref, Offset: min(v.LogStart, l.End)})
		}
	}
	for some := range slices.Chunk(starts, partition.MaxMoves) {
		if _, err := m.Shard.Commit(ctx, &partition.MoveLogStarts{Starts: some}); err != nil {
			return err
		}
	}
	return nil
}

// ReleaseEvery calls Release at an interval until ctx ends.
func (m *Mover) ReleaseEvery(ctx context.Context, interval time.Duration) {
	tick := time.NewTicker(max(interval, lookEvery))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if err := m.Release(ctx); err != nil && ctx.Err() == nil {
			m.Logger.Debug("letting go of records that were lent, will try again", "error", err)
		}
	}
}
