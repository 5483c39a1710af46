package restore

import (
	"context"
	"slices"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/restore/internal/storecopy"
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

// SourceIdle is for how long the source had no running cluster, as far as the copy knows. A copier
// renews the copy's Age whether it has one or not.
func (p *Promotion) SourceIdle() time.Duration {
	if p.whole == nil {
		return 0
	}
	return max(time.Since(p.whole.CheckpointAt)-2*archive.Alive, 0)
}
