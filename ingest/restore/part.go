package restore

import (
	"context"
	"errors"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/wal/shard"
)

// A cluster of which a broker is left (package survivor) takes from the bucket only what
// that has more of.

// newestPlan is a plan with nothing but the newest cut; an empty one where there is none.
func newestPlan(ctx context.Context, o *Options, cluster string) (*moment, error) {
	p := &moment{Plan: &Plan{Cluster: cluster}}
	err := p.choose(ctx, o)
	if errors.Is(err, ErrNothing) {
		p.Cut, p.newest, err = &format.Cut{}, &format.Cut{}, nil
	}
	return p, err
}

// Part names one shard in a bucket.
type Part struct {
	Cluster string
	Shard   uint32
	// Led is a term in which the shard's present incarnation had a leader; 0 if none is known.
	Led uint64
}

// Look is the package's Look for one shard, whose new life begins in term. Its transactions
// and committed offsets are not held against other shards.
func (x Part) Look(ctx context.Context, o Options, term uint64) (*Shard, error) {
	p, err := newestPlan(ctx, &o, x.Cluster)
	if err != nil {
		return nil, err
	}
	set, err := x.newest(ctx, &o, p)
	if err != nil {
		return nil, err
	}
	s := &Shard{ID: x.Shard, State: set}
	p.rebuilt = true
	p.Copy = nil // a cluster runs on this store
	return s, p.revive(ctx, &o, s, all, format.Name{}, func(uint64) uint64 { return term }, 0)
}

// Snapshot is the shard's newest state in the bucket, as it was stored; an empty one if there
// is none.
func (x Part) Snapshot(ctx context.Context, o Options) (*partition.Set, error) {
	p, err := newestPlan(ctx, &o, x.Cluster)
	if err != nil {
		return nil, err
	}
	return x.newest(ctx, &o, p)
}

// newest prefers a snapshot that has come since the cut: the other shards do not go back to
// that, and only snapshots tell of partitions that have moved. Those of other incarnations,
// as of a restore that was given up, do not count.
func (x Part) newest(ctx context.Context, o *Options, p *moment) (*partition.Set, error) {
	names, err := archive.Snapshots(ctx, o.Store, x.Cluster, x.Shard)
	if err != nil {
		return nil, err
	}
	cut, _ := p.Cut.Snapshot(x.Shard)
	led := max(x.Led, cut.Object.Term)
	for _, n := range names {
		if n.Number <= cut.Object.Number || ofRestore(n) || shard.LaterIncarnation(n.Term, led) || shard.LaterIncarnation(led, n.Term) {
			continue
		}
		if set, err := archive.Load(ctx, o.Store, x.Cluster, n); !damaged(err) {
			return set, err
		}
	}
	return p.snapshot(ctx, o, x.Shard)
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
	o.Say("the bucket has later metadata than this broker: topics, settings and the places of shards are those of checkpoint %d", p.Cut.Number)
	return p.Cut.Revision, metadata.TakeCut(ctx, meta, view, p.Cut.Number, cutRows(p.Cut), pointers(p.Cut))
}
