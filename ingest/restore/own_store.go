package restore

import (
	"context"
	"errors"
	"fmt"

	"thermocline/ingest/archive"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

// CheckOwnStore fails with marker.ErrOtherStore if a store is that of another life of a cluster, whose id and marker are the same.
// It returns the newest checkpoint if a copier has brought that, and else nil.
func CheckOwnStore(ctx context.Context, store object.Store, view *metadata.View) (copied *format.Cut, _ error) {
	own := view.Cluster().Info

	replaced, err := archive.IsPredecessorsStore(ctx, store, own)
	if err != nil {
		return nil, err
	}
	if replaced {
		return nil, errPredecessorsStore(store)
	}

	newest, err := newestHead(ctx, store, own.ID)
	if newest == nil {
		return nil, unlessUnreadable(err)
	}
	if newest.Owner != own.Owner {
		return nil, checkOtherOwner(ctx, store, view, newest)
	}

	if is, err := isCopy(ctx, store, newest); !is {
		return nil, err
	}
	copied, err = archive.ReadCut(ctx, store, own.ID, newest.Number)
	return copied, unlessUnreadable(err)
}

// checkOtherOwner judges a store whose newest checkpoint another life has written.
func checkOtherOwner(ctx context.Context, store object.Store, view *metadata.View, newest *format.Cut) error {
	own := view.Cluster().Info
	if newest.Owner == view.Cuts().TakenBy && newest.Owner != "" { // Nothing is written until that is undone.
		return nil
	}
	if newest.Number < own.Restored.Cut {
		return errPredecessorsStore(store)
	}

	// A tool that mirrors the former site's bucket brings its checkpoints, and the controller deletes them.
	if stray, err := archive.IsOfEarlierCluster(ctx, store, own, newest.Number); stray || err != nil {
		return unlessUnreadable(err)
	}
	return fmt.Errorf("%s belongs to a cluster that was promoted or restored there, and this broker is not of that one: name the store that it has used before. "+
		"To join that cluster, it needs an empty data directory and that cluster's etcd: %w", store, marker.ErrOtherStore)
}

func errPredecessorsStore(store object.Store) error {
	return fmt.Errorf("%s has no checkpoint of this cluster, only those of a site that it has replaced: "+
		"set store.url to the store that was promoted or restored: %w", store, marker.ErrOtherStore)
}

// unlessUnreadable drops the error of a checkpoint that says nothing of whose a store is.
func unlessUnreadable(err error) error {
	if unreadable(err) || errors.Is(err, format.ErrVersion) {
		return nil
	}
	return err
}
