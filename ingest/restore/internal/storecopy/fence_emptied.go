package storecopy

import (
	"context"
	"errors"
	"fmt"

	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

// An operator undoes a promotion by deleting its handover. A store that was emptied has none either, and may get
// a marker again: from `store mark`, or from a copier that backs the promoted site up. That undoes nothing.

var errHandoverLost = &UnreadableError{
	What: "it has closed for a promotion, and its store has lost the handover, and looks as if it was emptied or put back since",
	Remedy: "If its disk is not mounted, mount it. If the copy was promoted, point the clients there, and stop these brokers. " +
		"If the promotion has not ended, run `thermocline promote --cancel` for that copy, with --old-store. " +
		`If all other objects are there, and you have deleted the handover to undo the promotion, take "remade":true out of cluster.json.`,
	kind: object.ErrUnavailable,
}

// A store may finish a PUT long after its sender has given up.
var errHandoverOutdated = &UnreadableError{
	What: "it has closed for a promotion, and its store has the cancellation of an earlier one in place of that handover",
	Remedy: "If the copy was promoted, run `thermocline promote` again with --old-store. If the promotion has not ended, add --cancel. " +
		"If you are undoing it, delete that cancellation too.",
	kind: object.ErrUnavailable,
}

// WatchShards gives the Fence a function that returns the highest token for which a replica of this broker has closed.
// After a restart, only they remember a handover that the store has lost.
func (f *Fence) WatchShards(closedFor func() uint64) { f.shardsClosedFor.Store(&closedFor) }

// closedFor returns the token for which this site has closed, as far as this broker knows, or 0.
func (f *Fence) closedFor() uint64 {
	token := f.Stored().ClosesFor()
	if ofShards := f.shardsClosedFor.Load(); ofShards != nil {
		token = max(token, (*ofShards)())
	}
	return token
}

// checkNotLost fails if the site has closed, and the store has lost the reason. The Fence then stays closed.
// h is what the store has now. The cancellation of an earlier promotion, which a copy may still have, says nothing of this one.
func (f *Fence) checkNotLost(ctx context.Context, h *Handover) error {
	token := f.closedFor()
	if token == 0 || f.o.InProcess || h != nil && (h.Closes() || h.Token >= token) {
		f.lost.Store(nil)
		return nil
	}
	if h != nil {
		f.lost.Store(errHandoverOutdated)
		return errHandoverOutdated
	}

	emptied, err := f.wasEmptiedSince(ctx, token)
	if err != nil {
		return fmt.Errorf("the store has no handover, and is not known to be the cluster's: %s: %w", err.Error(), object.ErrUnavailable)
	}

	if emptied {
		f.lost.Store(errHandoverLost)
		return errHandoverLost
	}

	f.lost.Store(nil)
	return nil
}

// wasEmptiedSince tells whether the store has lost more than its handover after a token's time.
// A closed site writes no checkpoint into a store without its handover. So it takes no clock to see that all was lost.
func (f *Fence) wasEmptiedSince(ctx context.Context, token uint64) (bool, error) {
	store := f.o.Store

	var written uint64
	if f.o.Checkpoint != nil {
		written = f.o.Checkpoint()
	}

	newest, err := newestReadable(ctx, store, f.o.Cluster)
	if err != nil || newest == nil || newest.Owner != f.o.Owner {
		return true, err
	}

	// A volume that was put back from a snapshot lacks the last one. One that is only damaged is still there.
	if newest.Number < written {
		if there, err := exists(ctx, store, format.CutKey(f.o.Cluster, written)); !there {
			return true, err
		}
	}

	// A backup of this site has its checkpoints too.
	copied, err := ReadLimit(ctx, store, newest)
	if copied != nil || err != nil && !errors.Is(err, format.ErrCorrupt) {
		return true, err
	}

	// A rule of the bucket may have deleted only the older objects, the marker among them.
	mark, err := marker.Read(ctx, store)
	if errors.Is(err, format.ErrCorrupt) {
		return false, nil
	}
	if err != nil || !mark.Remade {
		return false, err
	}

	info, err := store.Head(ctx, format.MarkerKey)
	return info.ModifiedUnixMilli > int64(token), err
}
