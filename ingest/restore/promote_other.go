package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/tiering/object"
)

// This file has what a promotion does if a store tells of another one, from another copy.

// otherPromotion returns that one's handover, or nil. An old store that does not respond holds nothing up.
func (p *Promotion) otherPromotion(ctx context.Context) *storecopy.Handover {
	other, err := p.otherInOld(ctx)
	if err != nil {
		p.warnOnce("the old store does not tell whether another copy was promoted. If one was, both sites may give out the same offsets: %v", err)
	}
	if other != nil {
		return other
	}

	other, err = p.otherIn(ctx, p.Copy, p.owner)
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

	other, err := p.otherIn(ctx, p.Old, p.owner)
	if other != nil || err != nil {
		return other, err
	}

	// The old site may have been restored since it was copied, and replaced after that.
	lives, err := newestOwners(ctx, p.Old, p.cluster)
	if len(lives) == 0 || !slices.Contains(lives[1:], cmp.Or(p.owner, storecopy.FirstOwner)) {
		return nil, err
	}
	return p.otherIn(ctx, p.Old, lives[0])
}

// otherIn returns what a store says to a life, if another copy's promotion has written that.
func (p *Promotion) otherIn(ctx context.Context, store object.Store, owner string) (*storecopy.Handover, error) {
	h, err := storecopy.ReadHandover(ctx, store, p.cluster, owner)
	if err != nil {
		return nil, err
	}

	if others, err := p.isOthers(ctx, h); !others {
		return nil, err
	}
	return h, nil
}

// isOthers tells the final handover of another copy's promotion from that of an earlier run for this copy. h may be nil.
func (p *Promotion) isOthers(ctx context.Context, h *storecopy.Handover) (bool, error) {
	if !h.Final() {
		return false, nil
	}

	own, err := h.DecidedIn(ctx, p.Copy, p.cluster, p.owner)
	return !own && err == nil, err
}

// CheckNoOtherSite fails with ErrReplaced if a store says that another copy was promoted.
func (p *Promotion) CheckNoOtherSite(ctx context.Context) error {
	other := p.otherPromotion(ctx)
	if other == nil {
		return nil
	}
	return fmt.Errorf("the source of %s: %w at %s, by the one with the store %s", p.Copy, ErrReplaced, other.At.UTC().Format(time.RFC3339), other.Store)
}

// CheckNotPromoted fails with ErrReplaced if a store is another copy that was promoted. AfterLoss then skips that site's offsets too.
func (p *Promotion) CheckNotPromoted(ctx context.Context, other object.Store) (err error) {
	if p.sibling, _, _, err = promotionIn(ctx, p.Copy, other); p.sibling == nil {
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
