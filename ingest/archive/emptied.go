package archive

import (
	"context"
	"errors"

	"thermocline/tiering/format"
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

// confirmStore returns an outage of op, unless the store has its marker or the newest checkpoint.
// Either is enough, so that the loss of one object stops no upload.
func (g *Guarded) confirmStore(ctx context.Context, op, key string) error {
	_, why := g.Store.Head(ctx, format.MarkerKey)
	if errors.Is(why, object.ErrNotFound) && g.View != nil && g.View.Cuts().Newest > 0 {
		_, why = g.Store.Head(ctx, format.CutKey(g.View.Cluster().Info.ID, g.View.Cuts().Newest))
	}

	switch {
	case why == nil, errors.Is(why, object.ErrCorrupt):
		g.emptied.Store(false)
		return nil
	case errors.Is(why, object.ErrNotFound):
		g.emptied.Store(true)
		why = g.Marker.Emptied()
	}

	// The cause is not wrapped, since the object that is missing is not the one at key.
	return object.NewError(op, key, object.ErrUnavailable, errors.New(why.Error()))
}
