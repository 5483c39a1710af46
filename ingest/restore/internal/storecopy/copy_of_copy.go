package storecopy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/schemalog"
)

// checkHasSourcePoint holds a round against what its source has recorded, if that is a copy too. A listing does not show that
// the newest object of a kind is gone. The new copy would record less, and pass every check that the first one fails.
func (r *round) checkHasSourcePoint(ctx context.Context) error {
	should := r.sourcePoint
	if should == nil {
		return nil
	}
	if should.Checkpoint != r.next.Checkpoint {
		return r.checkSourceHasCheckpoint(ctx, should.Checkpoint)
	}

	losses := []error{r.lackOfRecentCheckpoint(should)}
	for _, id := range slices.Sorted(maps.Keys(should.Shards)) {
		if has, last := r.next.Shards[id].Index, should.Shards[id].Index; has < last {
			losses = append(losses, fmt.Errorf("%w: the segment of shard %d that ends at Raft index %d is missing or damaged", ErrLoss, id, last))
		}
	}
	if r.next.Schemas < should.Schemas {
		losses = append(losses, &lossError{schemalog.EntryKey(r.cluster, should.Schemas), object.ErrNotFound})
	}
	for _, prefix := range slices.Sorted(maps.Keys(should.Tables)) {
		if r.next.Tables[prefix] < should.Tables[prefix] {
			losses = append(losses, fmt.Errorf("%w: version %d of the table in %s is missing", ErrLoss, should.Tables[prefix], prefix))
		}

		for _, name := range should.DeletedKeys[prefix] {
			if r.next.Tables[prefix] == should.Tables[prefix] && !slices.Contains(r.next.DeletedKeys[prefix], name) {
				losses = append(losses, &lossError{prefix + name, object.ErrNotFound})
			}
		}
	}
	return r.accept(errors.Join(losses...))
}

// lackOfRecentCheckpoint returns a loss if the round lacks one of those by which a restore judges transactions.
func (r *round) lackOfRecentCheckpoint(should *Point) error {
	if len(r.fresh) == 0 || should.Since == 0 {
		return nil
	}

	first := len(r.fresh) - 1
	for first > 0 && r.fresh[first-1].Number == r.fresh[first].Number-1 {
		first--
	}

	oldest := r.fresh[first]
	recent := oldest.Number > should.Since && oldest.UnixMilli > should.CheckpointAt.UnixMilli()-should.RecentMilli
	if !recent || oldest.Number-1 <= r.passedOver {
		return nil
	}
	return fmt.Errorf("%w: checkpoint %d is missing or damaged, or one of its snapshots", ErrLoss, oldest.Number-1)
}

// checkSourceHasCheckpoint is for one that the round has not seen. Another copier may just have written it.
func (r *round) checkSourceHasCheckpoint(ctx context.Context, number uint64) error {
	key := format.CutKey(r.cluster, number)

	_, err := r.o.From.Head(ctx, key)
	if errors.Is(err, object.ErrNotFound) {
		return r.accept(&lossError{key, err})
	}
	if err != nil {
		return fmt.Errorf("the source %s: %w", r.o.From, err)
	}
	return nil
}
