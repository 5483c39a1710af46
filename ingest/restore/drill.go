package restore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"thermocline/ingest/archive"
	"thermocline/tiering/object"
	"thermocline/tiering/schemalog"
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

	if plan.Cut.Number < p.whole.Checkpoint {
		problems = append(problems, fmt.Sprintf("checkpoint %d is missing or damaged: topics, users and groups return as checkpoint %d has them",
			p.whole.Checkpoint, plan.Cut.Number))
	}
	for _, s := range plan.Shards {
		if s.ago > 0 {
			problems = append(problems, fmt.Sprintf("shard %d returns from an older snapshot, without the offsets that groups have committed since: "+
				"a snapshot is missing or damaged", s.ID))
		}
	}

	// The registry itself notices a hole in its log, but not that the end is missing.
	if last := p.whole.Schemas; last > 0 {
		_, err := p.Copy.Head(ctx, schemalog.EntryKey(p.cluster, last))
		if errors.Is(err, object.ErrNotFound) || errors.Is(err, object.ErrCorrupt) {
			return append(problems, fmt.Sprintf("entry %d of the schema registry's log, the newest, is missing or damaged", last)), nil
		}
		return problems, err
	}
	return problems, nil
}

// SourceIdle is for how long the source had no running cluster, as far as the copy knows. A copier
// renews the copy's Age whether it has one or not.
func (p *Promotion) SourceIdle() time.Duration {
	if p.whole == nil {
		return 0
	}
	return max(time.Since(p.whole.CheckpointAt)-2*archive.Alive, 0)
}
