package restore

import (
	"context"
	"strings"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/object"
)

// This file has what differs when a cluster is restored from a checkpoint of another site.

// promotionOf is what the cluster of a plan has to know of its store's time as a copy.
func promotionOf(ctx context.Context, p *Plan, o *Options, now time.Time) (metadata.Promotion, error) {
	// A restore ends neither the keeping of what an earlier promotion has found, nor its erasure.
	if p.Copy == nil {
		last, err := metadata.CutCluster(cutRows(p.newest))
		inherited := last.Restored.Promoted
		inherited.Whole = false
		return inherited, err
	}

	promoted := metadata.Promotion{At: now, Keep: time.Duration(p.Copy.KeepMilli) * time.Millisecond}
	if promoted.Keep <= 0 {
		promoted.Keep = DefaultCopyKeep
	}
	if p.Cut.Number != p.newest.Number || !o.To.IsZero() {
		return promoted, nil
	}

	beyond, err := beyondCopy(ctx, p, o.Store)
	if len(beyond) > 0 {
		o.Say("the copier has not finished its last round, so these objects do not return, and stay in the store for a week: %s", strings.Join(beyond, ", "))
	}
	promoted.Whole = len(p.Gaps) == 0 && len(beyond) == 0
	return promoted, err
}

// InCopy tells whether the plan's store is still a copy. One that was promoted has older checkpoints of the copier too.
func (p *Plan) InCopy(ctx context.Context, store object.Store) (bool, error) {
	return isCopy(ctx, store, p.newest)
}

// siteOf returns the id of the site at which a plan is carried out. The first cluster in a copy gives the site its
// own owner as the id. Later restores keep that, also those that go back to a time before the promotion.
func siteOf(ctx context.Context, p *Plan, store object.Store, newOwner string) (string, error) {
	first, err := p.InCopy(ctx, store)
	if first || err != nil {
		return newOwner, err
	}

	last, err := metadata.CutCluster(cutRows(p.newest))
	return last.Restored.Promoted.Site, err
}

// inheritedRows are those of a plan's checkpoint. Another site's drains are left out: they were meant for its
// machines, and a broker here that has the same node.id would get no replicas.
func inheritedRows(p *Plan, sameSite bool) ([]metadata.Row, error) {
	if sameSite && p.Copy == nil { // Sites of 0.3.0 have no id.
		return cutRows(p.Cut), nil
	}
	return metadata.WithoutClusterSetting(cutRows(p.Cut), settings.Drained)
}

// knownSuccessor returns a site that is known to have replaced a plan's cluster, or nil.
func knownSuccessor(ctx context.Context, p *Plan, o *Options) (*successor, error) {
	if len(o.successors) > 0 {
		return o.successors[0], nil
	}

	here, err := claimantOf(o.Store, p.newest).otherHere(ctx)
	return successorBy(here), err
}
