package restore

import (
	"context"
	"errors"

	"thermocline/metadata"
	"thermocline/tiering/format"
)

// A cluster of which a broker is left (package survivor) takes from the bucket only what
// that has more of.

// newestPlan is a plan with nothing but the newest cut; an empty one where there is none.
func newestPlan(ctx context.Context, o *Options, cluster string) (*Plan, error) {
	p := &Plan{Cluster: cluster}
	err := p.choose(ctx, o)
	if errors.Is(err, ErrNothing) {
		p.Cut, p.newest, err = &format.Cut{}, &format.Cut{}, nil
	}
	return p, err
}

// LookAtShard is Look for one shard, whose new life begins in term. Its transactions and
// committed offsets are not held against other shards.
func LookAtShard(ctx context.Context, o Options, cluster string, id uint32, term uint64) (*Shard, error) {
	p, err := newestPlan(ctx, &o, cluster)
	if err != nil {
		return nil, err
	}
	return p.load(ctx, &o, id, func(uint64) uint64 { return term })
}

// CatchUp gives a metadata store and its view the rows of the newest cut, if that is of a
// later revision. It returns the later of the two.
func CatchUp(ctx context.Context, o Options, meta metadata.Store, view *metadata.View) (int64, error) {
	info, revision := view.Cluster().Info, view.Revision()
	p, err := newestPlan(ctx, &o, info.ID)
	// A cut that the store was founded from, or has taken, has the revision of another store.
	if err != nil || p.Cut.Revision <= revision || p.Cut.Number <= max(info.Restored.Cut, view.Cuts().Newest) {
		return revision, err
	}
	o.Say("the bucket has later metadata than this broker: topics, settings and the places of shards are those of cut %d", p.Cut.Number)
	return p.Cut.Revision, metadata.TakeCut(ctx, meta, view, p.Cut.Number, cutRows(p.Cut), pointers(p.Cut))
}
