package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"thermocline/cmd/config"
	"thermocline/ingest/archive"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/storeurl"
)

// withNextStore opens store.next.url, and returns clients that follow the cluster there. After an error all are closed.
func withNextStore(ctx context.Context, c *config.Config, uploads, cold object.Store, log *slog.Logger) (_, _ object.Store, err error) {
	var nextCold object.Store
	next, err := storeurl.Open(ctx, c.NextStore(), object.Options{MaxConns: uploadConns, Logger: log})
	if err == nil {
		nextCold, err = storeurl.Open(ctx, c.NextStore(), object.Options{MaxConns: c.ColdConns, KeysOf: next})
	}
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("store.next.url: %w", err), object.Close(uploads), object.Close(cold), object.Close(next))
	}

	f := marker.NewFollower(marker.FollowerOptions{Old: uploads, Next: next, ReadOnly: c.Role == config.Reader, Logger: log})
	return f.Store(uploads, next), f.Store(cold, nextCold), nil
}

// checkCurrent fails if a store lacks the cluster's newest checkpoint and all later ones, as a copy of some time ago does.
// It also fails for the store of a site that this one has replaced.
func checkCurrent(ctx context.Context, store object.Store, view *metadata.View) error {
	replaced, err := archive.IsPredecessorsStore(ctx, store, view.Cluster().Info)
	if err != nil {
		return err
	}
	if replaced {
		return fmt.Errorf("%s has no checkpoint of this cluster, only those of a site that it has replaced: "+
			"set store.url to the store that was promoted or restored: %w", store, marker.ErrOtherStore)
	}

	cluster, cuts := view.Cluster().Info.ID, view.Cuts()
	if cuts.Newest == 0 || cuts.TakenBy != "" { // the checkpoint of a takeover may be deleted to undo it
		return nil
	}

	found := false
	err = store.List(ctx, format.CutPrefix(cluster), format.CutKey(cluster, cuts.Newest-1), func(i object.Info) bool {
		number, err := format.ParseCutKey(cluster, i.Key)
		found = err == nil && number >= cuts.Newest
		return !found
	})
	if err != nil || found {
		return err
	}

	return fmt.Errorf("%s lacks checkpoint %d, so it is an outdated copy: set store.url to what it was, or to what the other brokers have. "+
		"`thermocline store move` changes the store of a running cluster, and `thermocline restore` goes on from a copy if the store is lost: %w",
		store, cuts.Newest, marker.ErrOtherStore)
}
