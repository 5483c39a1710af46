package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"thermocline/ingest/archive"
	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/tiering/object"
)

// promotedPoint returns the point whose life a promotion replaces, or has replaced. It is nil if there is none.
// A round that has announced another life counts only if its last checkpoint has come.
func promotedPoint(ctx context.Context, store object.Store, cluster string, state *storecopy.State) (*storecopy.Point, error) {
	whole, coming := state.Newest(), state.Coming
	if whole == nil || coming == nil || coming.Owner == whole.Owner {
		return cmp.Or(coming, whole), nil
	}

	last, err := archive.ReadHead(ctx, store, cluster, coming.Checkpoint)
	if err == nil && last.Owner == coming.Owner {
		return coming, nil
	}
	if err != nil && !damaged(err) {
		return nil, err
	}

	// The promoted site may have deleted that checkpoint since.
	_, err = store.Head(ctx, storecopy.EndsKey(cluster, coming.Owner))
	if errors.Is(err, object.ErrNotFound) {
		return whole, nil
	}
	return coming, err
}

// CheckWasPromoted fails if a store for which Open has returned true has nothing of a promotion. Its newest
// checkpoint is also another life's after a `restore` in it, or if the copier's state was put back.
func (p *Promotion) CheckWasPromoted(ctx context.Context) error {
	for _, key := range []string{storecopy.PromotedKey(p.cluster), storecopy.EndsKey(p.cluster, p.owner)} {
		if _, err := p.Copy.Head(ctx, key); !errors.Is(err, object.ErrNotFound) {
			return err
		}
	}

	return fmt.Errorf("%s was never promoted, and its newest checkpoint is none that its copy.json knows: %w. "+
		"If `thermocline restore` has run there, it is a cluster's store already. "+
		"Else copy.json is outdated: use `thermocline restore --skip-offsets`", p.Copy, ErrNoCopy)
}

// RecordedGaps returns those with which the copy was promoted. That run may have been cut off before its report.
func (p *Promotion) RecordedGaps(ctx context.Context) ([]Gap, error) {
	ends, err := loadEnds(ctx, p.Copy, storecopy.EndsKey(p.cluster, p.owner))
	if err != nil {
		return nil, fmt.Errorf("it is not known whether the promotion had gaps: %w", err)
	}
	return ends.Gaps, nil
}
