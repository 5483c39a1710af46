package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"thermocline/metadata"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

// fullFor is how long a PUT that was refused for lack of room counts. Uploads and checkpoints are
// tried again sooner.
const fullFor = 30 * time.Second

// FullRemedy says what to do about a full bucket.
const FullRemedy = "records are kept in the log, until that is full. Raise the quota, or delete topics or lower their retention: " +
	"segments that hold only removed records are then deleted; those shared with other topics need some room to be rewritten"

// Guarded is a cluster's store for all of its brokers that write. Once another cluster
// was restored out of it and goes on in its place (metadata.Cuts), it takes nothing and
// deletes nothing, as if it were away: nothing that the other one needs can go.
type Guarded struct {
	object.Store
	// View is nil before the metadata is known; then the store is open.
	View *metadata.View
	// Marker, if set, closes the store in the same way while it may be somebody else's. What it
	// lacks does not count as missing meanwhile.
	Marker *marker.Marker

	refused atomic.Pointer[refusal]
	failure atomic.Pointer[error]
	// emptied tells that the store has last shown nothing of the cluster.
	emptied atomic.Bool
}

// Failure is why the last PUT has failed, or nil.
func (g *Guarded) Failure() error {
	if why := g.failure.Load(); why != nil {
		return *why
	}
	return nil
}

// refusal is the last PUT for which the bucket had no room.
type refusal struct {
	at   time.Time
	size int64
}

// Full tells whether this broker, or the controller with a checkpoint, has found the bucket full.
func (g *Guarded) Full() bool {
	last := g.refused.Load()
	return last != nil && time.Since(last.at) < fullFor || g.View != nil && g.View.Cuts().Full || errors.Is(object.CheckErr(g.Store), object.ErrFull)
}

// doubt is why the store is not known to be the cluster's. It wraps nothing, since that may be a missing object.
func (g *Guarded) doubt() error {
	if g.Marker == nil || g.Marker.Doubt() == nil {
		return nil
	}
	return errors.New("it is not known whether this is the cluster's store")
}

// GetRange implements object.Store.
func (g *Guarded) GetRange(ctx context.Context, key string, offset int64, p []byte) (int, error) {
	n, err := g.Store.GetRange(ctx, key, offset, p)
	if err == nil && g.Marker != nil && differsBetweenSites(key) {
		if err := g.confirmStore(ctx, "get", key); err != nil {
			return 0, err
		}
	}
	return n, g.unlessDoubted("get", key, err)
}

// Head implements object.Store.
func (g *Guarded) Head(ctx context.Context, key string) (object.Info, error) {
	info, err := g.Store.Head(ctx, key)
	return info, g.unlessDoubted("head", key, err)
}

func (g *Guarded) unlessDoubted(op, key string, err error) error {
	if err == nil || errors.Is(err, object.ErrUnavailable) || errors.Is(err, context.Canceled) || g.doubt() == nil {
		return err
	}
	return object.NewError(op, key, object.ErrUnavailable, fmt.Errorf("%w: %s", g.doubt(), err.Error()))
}

// Err says why the store is closed to this cluster; nil: it is not.
func (g *Guarded) Err() error {
	if g.View == nil {
		return nil
	}
	if by := g.View.Cuts().TakenBy; by != "" {
		return fmt.Errorf("a cluster that was restored out of this bucket has taken it over (owner %s): nothing is uploaded or deleted by this one any more", by)
	}
	return nil
}

// Put implements object.Store.
func (g *Guarded) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if err := cmp.Or(g.Err(), g.doubt()); err != nil {
		return object.NewError("put", key, object.ErrUnavailable, err)
	}

	err := g.putConfirmed(ctx, key, body, o)
	if !errors.Is(err, object.ErrExists) && !errors.Is(err, context.Canceled) {
		g.failure.Store(&err)
	}

	// A quota that is nearly reached takes small objects still.
	switch last := g.refused.Load(); {
	case errors.Is(err, object.ErrFull):
		g.refused.Store(&refusal{time.Now(), body.Size()})
	case err == nil && last != nil && body.Size() >= last.size:
		g.refused.CompareAndSwap(last, nil)
	}
	return err
}

// Delete implements object.Store.
func (g *Guarded) Delete(ctx context.Context, keys []string) (map[string]error, error) {
	if err := cmp.Or(g.Err(), g.doubt()); err != nil {
		return nil, object.NewError("delete", "", object.ErrUnavailable, err)
	}

	// An emptied store would call erased what returns with its disk.
	if g.Marker != nil {
		if err := g.confirmStore(ctx, "delete", ""); err != nil {
			return nil, err
		}
	}
	return g.Store.Delete(ctx, keys)
}

// Unwrap implements object.Wrapper.
func (g *Guarded) Unwrap() object.Store { return g.Store }
