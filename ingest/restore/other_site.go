package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

// This file has how a promotion or a restore learns that another site has taken the cluster's place.

// claimant is a store in which a cluster is about to be promoted or restored.
//
// A handover is passed from store to store, but its decision stays in the promoted one. For example, B and C are copies
// of A, and B is promoted. A and B then both have the handover. It is another site's for C, whichever of the two C asks.
// For B it is not, so B's promotion can run again after it was cut off.
type claimant struct {
	store          object.Store
	cluster, owner string
	// former are the owners that the cluster was restored from.
	former []string
}

// isOthers tells whether h is final, and was decided in another store. h may be nil.
func (c claimant) isOthers(ctx context.Context, h *storecopy.Handover) (bool, error) {
	if !h.Final() {
		return false, nil
	}

	decidedHere, err := h.DecidedIn(ctx, c.store, c.cluster, c.owner)
	return !decidedHere && err == nil, err
}

// otherFor returns the handover that a store has for an owner, if another site has written it. Otherwise it returns nil.
func (c claimant) otherFor(ctx context.Context, asked object.Store, owner string, former ...string) (*storecopy.Handover, error) {
	h, err := storecopy.ReadHandoverOfAny(ctx, asked, c.cluster, owner, former)
	if err != nil {
		return nil, err
	}

	if others, err := c.isOthers(ctx, h); !others {
		return nil, err
	}
	return h, nil
}

// otherHere returns the handover of another site that the claimant's own store has, or nil.
func (c claimant) otherHere(ctx context.Context) (*storecopy.Handover, error) {
	return c.otherFor(ctx, c.store, c.owner)
}

// otherIn returns the handover of another site that the old store or another copy has, or nil.
func (c claimant) otherIn(ctx context.Context, asked object.Store) (*storecopy.Handover, error) {
	other, err := c.otherFor(ctx, asked, c.owner, c.former...)
	if other != nil || err != nil {
		return other, err
	}

	// The old site may have been restored since it was copied, and replaced after that.
	there, err := newestOwners(ctx, asked, c.cluster)
	if len(there) == 0 || !slices.Contains(there[1:], cmp.Or(c.owner, storecopy.FirstOwner)) {
		return nil, err
	}
	return c.otherFor(ctx, asked, there[0])
}

func (p *Promotion) claimant() claimant {
	return claimant{store: p.Copy, cluster: p.cluster, owner: p.owner}
}

func claimantOf(store object.Store, newest *format.Cut) claimant {
	return claimant{store: store, cluster: newest.Cluster, owner: newest.Owner}
}

// handoverInCopy asks the store of store.copy.url about the cluster of a store's newest checkpoint.
func handoverInCopy(ctx context.Context, store, copied object.Store) (*storecopy.Handover, error) {
	cluster, _, err := marker.Cluster(ctx, store)
	if err != nil {
		return nil, err
	}
	owners, err := newestOwners(ctx, store, cluster)
	if err != nil || len(owners) == 0 {
		return nil, err
	}

	c := claimant{store: store, cluster: cluster, owner: owners[0], former: owners[1:]}
	h, err := c.otherIn(ctx, copied)
	if h == nil && err == nil { // An empty place says nothing.
		_, _, err = marker.Cluster(ctx, copied)
	}
	return h, err
}

// LearnOfPromotion looks into a cluster's copy before the cluster is restored. If that was promoted, it tells the
// cluster's store, as its brokers would have done.
func LearnOfPromotion(ctx context.Context, store, copied object.Store) error {
	h, err := handoverInCopy(ctx, store, copied)
	if h == nil {
		return err
	}

	cluster, _, err := marker.Cluster(ctx, store)
	if err != nil {
		return err
	}
	newest, err := newestHead(ctx, store, cluster)
	if newest == nil {
		return cmp.Or(err, promotedCopyError(h))
	}

	// Only a site's store is told. A copy has no brokers to stop.
	secondCopy, err := isCopy(ctx, store, newest)
	if secondCopy || err != nil {
		return cmp.Or(err, promotedCopyError(h))
	}
	return h.WriteOver(ctx, store, cluster, newest.Owner)
}

// AllowForPromotionIn looks into a cluster's copy too, and changes nothing. If that was promoted, a plan counts as
// replaced, and skips that site's offsets too.
func (o *Options) AllowForPromotionIn(ctx context.Context, copied object.Store) (err error) {
	o.successor, err = handoverInCopy(ctx, o.Store, copied)
	return err
}

func promotedCopyError(h *storecopy.Handover) error {
	return fmt.Errorf("%w at %s, by the one with the store %s, as the store of store.copy.url tells. To go back, copy that one here, and run `thermocline promote --planned`",
		ErrReplaced, h.At.UTC().Format(time.RFC3339), h.Store)
}

// otherPromotion returns that one's handover, or nil. An old store that does not respond holds nothing up.
func (p *Promotion) otherPromotion(ctx context.Context) *storecopy.Handover {
	other, err := p.otherInOld(ctx)
	if err != nil {
		p.warnOnce("the old store does not tell whether another copy was promoted. If one was, both sites may give out the same offsets: %v", err)
	}
	if other != nil {
		return other
	}

	other, err = p.claimant().otherHere(ctx)
	if err != nil {
		p.warnOnce("the copy does not tell whether another one was promoted. If one was, both sites may give out the same offsets: %v", err)
	}
	return other
}

func (p *Promotion) otherInOld(ctx context.Context) (*storecopy.Handover, error) {
	if responds := p.checkOld(ctx) == nil; !responds {
		return nil, nil
	}

	ctx, cancel := context.WithTimeout(ctx, oldStoreWithin)
	defer cancel()

	return p.claimant().otherIn(ctx, p.Old)
}

// CheckNoOtherSite fails with ErrReplaced if a store says that another copy was promoted.
func (p *Promotion) CheckNoOtherSite(ctx context.Context) error {
	other := p.otherPromotion(ctx)
	if other == nil {
		return nil
	}
	return fmt.Errorf("the source of %s: %w at %s, by the one with the store %s", p.Copy, ErrReplaced, other.At.UTC().Format(time.RFC3339), other.Store)
}

// CheckNotPromoted fails with ErrReplaced if a store tells of the promotion of another copy. AfterLoss then skips that site's offsets too.
func (p *Promotion) CheckNotPromoted(ctx context.Context, other object.Store) (err error) {
	if p.sibling, err = handoverInCopy(ctx, p.Copy, other); p.sibling == nil {
		return err
	}
	return promotedCopyError(p.sibling)
}

// WarnOfOtherSite is for a promotion that has ended, and is about to take the place of the other one's handover.
func (p *Promotion) WarnOfOtherSite(ctx context.Context) {
	other, _ := p.otherInOld(ctx) // The fence mends or reports a handover that cannot be read.

	// A copier that goes back writes one in this site's name.
	if other == nil || other.Store == p.Copy.String() {
		return
	}

	// The old store may be that site's own, which is fenced next.
	if fenced, _ := other.DecidedIn(ctx, p.Old, p.cluster, p.owner); !fenced {
		p.warnOf(other)
	}
}

func (p *Promotion) warnOf(other *storecopy.Handover) {
	p.warnOnce("the copy %s was promoted too. That site takes writes until this command is given its store as --old-store", other.Store)
}

// warnOnce is for what a promotion finds each time it looks.
func (p *Promotion) warnOnce(format string, args ...any) {
	warning := fmt.Sprintf(format, args...)
	if !slices.Contains(p.warned, warning) {
		p.warned = append(p.warned, warning)
		p.Say("WARNING: %s", warning)
	}
}
