package storecopy

import (
	"context"
	"errors"
	"fmt"

	"thermocline/tiering/object"
)

// checkNewLifeHasAll refuses a source that was restored or promoted from an earlier state than the copy has.
// The copy would go on with that history, and in time delete the records that only it has.
func checkNewLifeHasAll(ctx context.Context, r *round) error {
	differ := fmt.Errorf("the source %s was restored from an earlier state than the copy has, so their histories differ. "+
		"Keep this copy, and begin another in an empty place: %w", r.o.From, ErrRefused)
	if r.newest().restored <= r.last.Checkpoint {
		return differ
	}

	// The source may have been another copy of the same life, which has come less far between two checkpoints.
	state, err := ReadState(ctx, r.o.From, r.cluster)
	if errors.Is(err, object.ErrNotFound) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("the source %s: %w", r.o.From, err)
	}

	if promoted := state.Newest(); promoted != nil && promoted.Owner == r.last.Owner && r.last.goesBeyond(promoted) {
		return differ
	}
	return nil
}

// goesBeyond tells whether p has something that another point of the same life lacks.
func (p *Point) goesBeyond(other *Point) bool {
	for id, reach := range p.Shards {
		if reach.Index > other.Shards[id].Index {
			return true
		}
	}
	return p.Checkpoint > other.Checkpoint
}
