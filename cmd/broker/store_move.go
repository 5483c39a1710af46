package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"thermocline/cmd/config"
	"thermocline/ingest/archive"
	"thermocline/ingest/restore"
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

// checkUnproved is for a store that may have the cluster's marker without being its store. sameURL tells that store.url
// has proved itself before. That says nothing of store.next.url, where the broker goes if any move has ever ended there.
func checkUnproved(ctx context.Context, b *Broker, sameURL bool) error {
	store := b.uploads.Store
	at := marker.FollowerOf(store).Position()
	arrived := at != nil && at.Arrived
	if sameURL && !arrived {
		return checkNotReplacedSite(ctx, store, b.view.Cluster().Info)
	}

	copied, err := restore.CheckOwnStore(ctx, store, b.view)
	if err == nil && copied == nil {
		b.marker.NoteNoCopy()
	}
	if err == nil && (!sameURL || copied != nil) {
		err = checkCurrent(ctx, store, b.view)
	}
	if err == nil && copied != nil {
		err = checkAllChanged(store, copied, b.view.Cluster(), b.id)
	}

	if arrived && errors.Is(err, marker.ErrOtherStore) {
		return fmt.Errorf("store.next.url is used, since a move has ended there; if that was an earlier move, remove the setting: %w", err)
	}
	return err
}

// checkNotReplacedSite is for a URL that has proved itself. Its name or mount may lead to the other site's store by now.
// A later cluster's store passes: the fence and the controller must read it to close this one.
func checkNotReplacedSite(ctx context.Context, store object.Store, own metadata.ClusterInfo) error {
	if own.Restored.Cut == 0 {
		return nil
	}

	cuts, err := archive.Cuts(ctx, store, own.ID)
	if err != nil || len(cuts) == 0 {
		return err
	}
	if cuts[0].Number >= own.Restored.Cut {
		if replaced, err := archive.IsPredecessorsStore(ctx, store, own); !replaced {
			return err
		}
	}

	return fmt.Errorf("%s has no checkpoint of this cluster, only those of a site that it has replaced: "+
		"see that store.url leads to the store that was promoted or restored: %w", store, marker.ErrOtherStore)
}

// checkAllChanged lets a broker use a copy only if the others have changed to it too. Otherwise its
// shards' new records would lie in the backup alone. This ends no broker, since a lease outlasts a stop.
func checkAllChanged(store object.Store, copied *format.Cut, cluster *metadata.Cluster, self metadata.BrokerID) error {
	brokersThen, err := metadata.CutBrokers(archive.Rows(copied))
	if err != nil {
		return err
	}
	refuse := func(reason string) error {
		return fmt.Errorf("%s is a copy that `thermocline store copy` has made, so nothing is written there %s: "+
			"set store.url to what the other brokers have: %w", store, reason, object.ErrUnavailable)
	}

	needsOther, hasOther := false, false
	for _, other := range cluster.Brokers {
		if other.ID == self {
			continue
		}

		// A broker of 0.3.0 does not tell whether it has kept its URL.
		ranThen := slices.ContainsFunc(brokersThen, func(then *metadata.Broker) bool { return then.ID == other.ID && then.Epoch == other.Epoch })
		if other.Alive && (other.KeptStoreURL || ranThen) {
			return refuse(fmt.Sprintf("while broker %d runs with its former store.url, or with one that is no copy", other.ID))
		}

		needsOther = needsOther || len(cluster.Replicas(other.Replica)) > 0
		hasOther = hasOther || other.Alive
	}

	if needsOther && !hasOther {
		return refuse("until a second broker has started with a changed store.url")
	}
	return nil
}

// checkCurrent fails if a store lacks the cluster's newest checkpoint and all later ones, as a copy of some time ago does.
func checkCurrent(ctx context.Context, store object.Store, view *metadata.View) error {
	cluster, cuts := view.Cluster().Info.ID, view.Cuts()
	if cuts.Newest == 0 || cuts.TakenBy != "" { // the checkpoint of a takeover may be deleted to undo it
		return nil
	}

	found := false
	err := store.List(ctx, format.CutPrefix(cluster), format.CutKey(cluster, cuts.Newest-1), func(i object.Info) bool {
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
