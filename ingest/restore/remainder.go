package restore

import (
	"context"
	"fmt"
	"slices"

	"thermocline/ingest/partition"
	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/schemalog"
)

// Remainder is what only a replaced site's store has, beside the records that follow the promoted site's Ends.
type Remainder struct {
	// Gaps are those of the promoted site that the replaced one can fill.
	Gaps []Gap `json:"gaps,omitempty"`
	// Schemas describe the changes of the registry that the promoted site lacks.
	Schemas []string `json:"schemas,omitempty"`

	// missing are the keys of the objects that the promoted site refers to, and has lost.
	missing []string
}

// Empty tells that there is nothing of the kind.
func (r *Remainder) Empty() bool { return len(r.Gaps) == 0 && len(r.Schemas) == 0 }

// FindRemainder compares a promoted site's store with that of the site which it has replaced.
func FindRemainder(ctx context.Context, promoted, replaced object.Store) (*Remainder, error) {
	plan, err := Look(ctx, Options{Store: promoted})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", promoted, err)
	}
	return findRemainder(ctx, plan, promoted, replaced)
}

// findRemainder takes the plan of the promoted store.
func findRemainder(ctx context.Context, plan *Plan, promoted, replaced object.Store) (_ *Remainder, err error) {
	r := &Remainder{missing: missingKeys(plan)}
	if r.Schemas, err = schemalog.OnlyIn(ctx, replaced, promoted, plan.Cluster); err != nil || len(plan.Gaps) == 0 {
		return r, err
	}

	old, err := Read(ctx, Options{Store: replaced}, 0)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", replaced, err)
	}

	held := map[string][]partition.Held{}
	for _, s := range old.Shards {
		for _, h := range partition.StoredOf(s.State).Held() {
			held[h.Topic] = append(held[h.Topic], h)
		}
	}
	r.Gaps = slices.DeleteFunc(plan.Gaps, func(g Gap) bool { return !slices.ContainsFunc(held[g.Topic], g.overlaps) })
	return r, nil
}

// missingKeys returns the sorted keys of the objects that a plan's shards refer to, and its store lacks.
func missingKeys(plan *Plan) (keys []string) {
	for _, s := range plan.Shards {
		for _, name := range s.missing {
			keys = append(keys, format.ObjectKey(plan.Cluster, name))
		}
	}

	slices.Sort(keys)
	return keys
}

// overlaps tells whether a partition of the gap's topic may have something of it. A table's gap has no partition.
func (g Gap) overlaps(h partition.Held) bool {
	if g.Partition == anyPartition {
		return true
	}
	return h.Key.Partition == g.Partition && g.From < h.LogEnd && (g.To > h.LogStart || g.To == g.From)
}

// BringOver copies to the promoted site the objects that it has lost, as far as the replaced one has them intact.
// It returns how many that were.
func (r *Remainder) BringOver(ctx context.Context, promoted, replaced object.Store) (int, error) {
	return storecopy.CopyObjects(ctx, replaced, promoted, r.missing)
}
