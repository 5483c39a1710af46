package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata"
	"thermocline/tiering/object"
)

// Problems holds a plan that was made after Open against what the copier has recorded. It lists what the copy has
// lost since: the plan's gaps, and the objects without which a restore silently goes back to an older state.
func (p *Promotion) Problems(ctx context.Context, plan *Plan) (problems []string, _ error) {
	for _, gap := range plan.Gaps {
		problems = append(problems, gap.String())
	}
	if p.whole == nil {
		return problems, nil
	}

	lacking, err := storecopy.Inspect(ctx, p.Copy, p.cluster)
	isGap := func(problem string) bool { return slices.Contains(problems, problem) }
	return append(problems, slices.DeleteFunc(lacking, isGap)...), err
}

// ReadRollbacks reads the earlier versions that the plan takes tables back to, and describes their damage. Look has checked only their sizes.
func (p *Plan) ReadRollbacks(ctx context.Context, store object.Store) (problems []string, _ error) {
	bucket := tables.Bucket{Store: archive.ConfirmingListings(store), Cluster: p.Cluster}
	hasDeletions := p.Copy != nil && p.Copy.RecentMilli != 0 // A copier of 0.3.0 brings none.

	notes, err := tableNotes(p, &Options{}, tableEnds(p))
	if err != nil {
		return nil, err
	}

	topics := outlivingTopics(p)
	problems = make([]string, len(topics))

	err = eachTopic(ctx, topics, func(ctx context.Context, i int, t *metadata.Topic) error {
		isNamed := slices.ContainsFunc(p.Gaps, func(g Gap) bool { return g.Topic == t.Name && g.Partition == anyPartition })
		if isNamed || !mayGoBack(t, notes[t]) {
			return nil
		}

		err := bucket.ReadRollback(ctx, t, notes[t], restoredLog(p, t), hasDeletions)
		if tables.Damaged(err) {
			problems[i] = fmt.Sprintf("the table of %s goes back to a version that is not whole: %v", t.Name, err)
		} else if !errors.Is(err, tables.ErrNoTable) {
			return err
		}
		return nil
	})
	return slices.DeleteFunc(problems, func(problem string) bool { return problem == "" }), err
}

// Unswept is for how long the copier has failed to delete in the copy, or 0.
func (p *Promotion) Unswept() time.Duration { return p.whole.Unswept() }

// SourceIdle is for how long the source had no running cluster, as far as the copy knows. A copier
// renews the copy's Age whether it has one or not.
func (p *Promotion) SourceIdle() time.Duration {
	if p.whole == nil {
		return 0
	}
	return max(time.Since(p.whole.CheckpointAt)-2*archive.Alive, 0)
}
