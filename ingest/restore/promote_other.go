package restore

import (
	"context"
	"fmt"
	"time"

	"thermocline/ingest/restore/internal/storecopy"
)

// This file has what a promotion does if the old store tells of an earlier one, from another copy.

// otherPromotion returns that one's handover, or nil. An old store that does not respond holds nothing up.
func (p *Promotion) otherPromotion(ctx context.Context) *storecopy.Handover {
	if p.checkOld(ctx) != nil {
		return nil
	}

	within, cancel := context.WithTimeout(ctx, oldStoreWithin)
	defer cancel()

	there, err := storecopy.ReadHandover(within, p.Old, p.cluster, p.owner)
	if err != nil {
		p.Say("WARNING: the old store does not tell whether another copy was promoted. If one was, both sites may give out the same offsets: %v", err)
		return nil
	}
	if !there.Final() {
		return nil
	}

	// An earlier run for this copy may have been cut off.
	if own, err := p.handover(ctx); err == nil && own.ClosesFor() == there.Token {
		return nil
	}
	return there
}

// CheckNoOtherSite fails with ErrReplaced if the old store says that another copy was promoted.
func (p *Promotion) CheckNoOtherSite(ctx context.Context) error {
	other := p.otherPromotion(ctx)
	if other == nil {
		return nil
	}
	return fmt.Errorf("%s: %w at %s, by the one with the store %s", p.Old, ErrReplaced, other.At.UTC().Format(time.RFC3339), other.Store)
}

// allowFor has this site begin beyond the offsets and leader epochs that the other one may have given out.
// The copy's age does not show those, since the last round may just have brought it up to date.
func (p *Promotion) allowFor(other *storecopy.Handover, o *Options) {
	p.Say("WARNING: the copy %s was promoted before. That site takes writes until this command is given its store as --old-store", other.Store)

	o.unknownLives += livesElsewhere
	if p.Skip == SkipAuto {
		p.Skip = OffsetsToSkip(p.asOf) + offsetsSince(other)
	}
}
