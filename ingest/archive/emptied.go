package archive

import (
	"context"
	"errors"
	"path"

	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

// A store can come back empty while the brokers run: MinIO restarts without its volume, and a job makes the bucket again.
// It then takes every upload. The logs would be trimmed, and those records would vanish once the volume is mounted.

// putConfirmed counts a PUT only if the store still has the cluster's objects afterwards.
//
// It also keeps the object out of an emptied store, where somebody would read it and take it for durable: the registry
// a schema, or confirmStore a checkpoint. Nobody reads a segment before it is committed, so those need no check beforehand.
func (g *Guarded) putConfirmed(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	// A broker replaces its progress object every few seconds, and gives nothing up for it.
	folder := format.LayoutOf(key).Folder
	if g.Marker == nil || folder == format.FolderProgress && !g.emptied.Load() {
		return g.Store.Put(ctx, key, body, o)
	}

	if folder != format.KindSegment.Folder() || g.emptied.Load() {
		if err := g.confirmStore(ctx, "put", key); err != nil {
			return err
		}
	}
	if err := g.Store.Put(ctx, key, body, o); err != nil {
		return err
	}

	err := g.confirmStore(ctx, "put", key)
	if err != nil && o.IfAbsent && g.emptied.Load() {
		_, _ = g.Store.Delete(ctx, []string{key}) // The PUT fails all the same.
	}
	return err
}

// differsBetweenSites tells the keys under which a former site's copier may have put other content into an emptied store.
// The registry would apply that site's entries, and a table would go on from that site's version. Checkpoints name their owner.
func differsBetweenSites(key string) bool {
	switch format.LayoutOf(key).Folder {
	case format.FolderSchemaEntries, format.FolderSchemaPacks:
		return true
	case format.FolderTables:
		return path.Ext(key) == ".json" // The other files have random names.
	default:
		return false
	}
}

// confirmStore returns an outage of op, unless the store shows that it is the one that the cluster has used.
func (g *Guarded) confirmStore(ctx context.Context, op, key string) error {
	// Any sign is enough, so that the loss of one object stops no upload. The first takes one request.
	for _, sign := range []func(context.Context) (bool, error){g.hasSnapshot, g.hasOwnMarker, g.hasOwnCheckpoint} {
		found, err := sign(ctx)
		if err != nil {
			// The cause is not wrapped, since the object that has failed is not the one at key.
			return object.NewError(op, key, object.ErrUnavailable, errors.New(err.Error()))
		}
		if found {
			g.emptied.Store(false)
			return nil
		}
	}

	g.emptied.Store(true)
	return object.NewError(op, key, object.ErrUnavailable, g.Marker.Emptied())
}

// hasSnapshot looks for one shard's newest snapshot. Its name is random, so no other cluster or site has it.
func (g *Guarded) hasSnapshot(ctx context.Context) (bool, error) {
	if g.View == nil {
		return false, nil
	}

	cluster := g.View.Cluster()
	for _, s := range cluster.Shards {
		if newest, ok := g.View.SnapshotPointer(s.ID); ok {
			return g.has(ctx, format.ObjectKey(cluster.Info.ID, newest.Object))
		}
	}
	return false, nil
}

// hasOwnMarker does not count the marker of a copy. All sites of a cluster have the same one,
// and a former site's copier that still runs would put it into a promoted store that is back empty.
func (g *Guarded) hasOwnMarker(ctx context.Context) (bool, error) {
	found, err := marker.Read(ctx, g.Store)
	if marker.Unreadable(err) { // An emptied store has no damaged one.
		return !errors.Is(err, object.ErrNotFound), nil
	}
	if err != nil || !g.Marker.Matches(found) {
		return false, err
	}

	copied, err := g.has(ctx, format.FolderCopyState.In(found.Cluster))
	return !copied, err
}

// hasOwnCheckpoint tells whether this incarnation of the cluster has written the store's newest checkpoint.
// One listing is enough, since what it leaves out only delays an upload.
func (g *Guarded) hasOwnCheckpoint(ctx context.Context) (bool, error) {
	if g.View == nil {
		return false, nil
	}
	own := g.View.Cluster().Info

	checkpoints, err := listCuts(ctx, g.Store, own.ID, "")
	if err != nil || len(checkpoints) == 0 {
		return false, err
	}

	newest, err := readHead(ctx, g.Store, own.ID, checkpoints[len(checkpoints)-1])
	return err == nil && newest.Owner == own.Owner, err
}

// has counts a damaged object too.
func (g *Guarded) has(ctx context.Context, key string) (bool, error) {
	switch _, err := g.Store.Head(ctx, key); {
	case err == nil, errors.Is(err, object.ErrCorrupt):
		return true, nil
	case errors.Is(err, object.ErrNotFound):
		return false, nil
	default:
		return false, err
	}
}
