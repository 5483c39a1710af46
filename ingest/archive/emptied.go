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
// Once it has been found without them, nothing more is sent until they are back.
func (g *Guarded) putConfirmed(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if g.Marker == nil {
		return g.Store.Put(ctx, key, body, o)
	}

	// A checkpoint in an emptied store would pass for the proof that it is the cluster's.
	folder := format.LayoutOf(key).Folder
	if g.emptied.Load() || folder == format.FolderCheckpoints {
		if err := g.confirmStore(ctx, "put", key); err != nil {
			return err
		}
	}

	// A broker replaces its progress object every few seconds, and gives nothing up for it.
	err := g.Store.Put(ctx, key, body, o)
	if err != nil || folder == format.FolderProgress {
		return err
	}
	return g.confirmStore(ctx, "put", key)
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
