package storecopy

import (
	"context"
	"errors"
	"fmt"

	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

// An operator undoes a promotion by deleting its handover. A store that was emptied has none either, and
// may get a marker again: from `store mark`, or from a copier that backs the promoted site up. That undoes nothing.

var errHandoverLost = &UnreadableError{
	What: "it has closed for a promotion, and its store has lost the handover with all other objects since",
	Remedy: "If its disk is not mounted, mount it. If the copy was promoted, point the clients there, and stop these brokers. " +
		"If the promotion has not ended, run `thermocline promote --cancel` with --old-store.",
	kind: object.ErrUnavailable,
}

// CheckDeleted is for a site that has closed for a token, when its store has no handover.
// It fails unless somebody has deleted that. If it is lost instead, the Fence closes.
func (f *Fence) CheckDeleted(ctx context.Context, token uint64) error {
	if f.o.InProcess {
		return nil
	}

	emptied, err := wasEmptiedSince(ctx, f.o.Store, f.o.Cluster, token)
	if err != nil {
		return fmt.Errorf("the store has no handover, and is not known to be the cluster's: %s: %w", err.Error(), object.ErrUnavailable)
	}
	if emptied {
		f.lost.Store(token)
		return errHandoverLost
	}

	f.lost.Store(0)
	return nil
}

// wasEmptiedSince tells whether `store mark` or a copier has written a store's marker after a token's time.
// The time alone does not tell: it is also new once the objects have been copied to another disk.
func wasEmptiedSince(ctx context.Context, store object.Store, cluster string, token uint64) (bool, error) {
	info, err := store.Head(ctx, format.MarkerKey)
	if err != nil || info.ModifiedUnixMilli <= int64(token) {
		return false, err
	}

	mark, err := marker.Read(ctx, store)
	if errors.Is(err, format.ErrCorrupt) { // Neither of the two has written that.
		return false, nil
	}
	if err != nil || mark.Remade {
		return mark.Remade, err
	}

	// A store that was a copy once has its state for good, but then it was promoted too.
	copied, err := exists(ctx, store, StateKey(cluster))
	if !copied {
		return false, err
	}
	promoted, err := Promoted(ctx, store, cluster)
	return !promoted, err
}
