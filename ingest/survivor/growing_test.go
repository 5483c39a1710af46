package survivor

import (
	"strings"
	"testing"
	"time"

	"thermocline/ingest/insync/lease"
	"thermocline/metadata"
)

// A replica that is being added may have its vote before the shard's row says so, and then makes a
// majority without the survivor.
func TestAShardThatGrowsNeedsALease(t *testing.T) {
	for _, grows := range []bool{false, true} {
		r, ctx := newRuin(t), t.Context()
		row := func() *metadata.Shard {
			s, err := metadata.GetShard(ctx, r.meta, 1)
			r.must(err)
			return s
		}
		replicas := row().Replicas
		r.must(metadata.FinishReplacement(ctx, r.meta, row(), replicas[:2]))
		if grows {
			r.must(metadata.PlanReplacement(ctx, r.meta, metadata.Guard{Key: "none"}, row(), metadata.Replacement{New: replicas[2]}))
		}
		r.record(lastTerm, true, 1, 2)
		r.lookLeased(lease.Lease{Until: 1}, time.Time{}, func(p *Plan) {
			if doubt := p.Shards[0].Doubt; strings.Contains(doubt, "complete until") != grows || !grows && doubt != "" {
				t.Errorf("a third replica is being added: %v; found the doubt %q", grows, doubt)
			}
		})
	}
}
