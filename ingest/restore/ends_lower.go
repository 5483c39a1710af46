package restore

import (
	"cmp"
	"context"

	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/tiering/object"
)

// lowerEnds returns the new ends of a promoted site that is taken back to a time before a promotion, one for each
// life that was replaced since. It returns none for any other restore.
func lowerEnds(ctx context.Context, o *Options, plan *Plan) (lowered []*Ends, _ error) {
	if o.To.IsZero() {
		return nil, nil
	}

	owners, err := storecopy.ReplacedOwners(ctx, o.Store, plan.Cluster)
	if err != nil {
		return nil, err
	}

	for _, owner := range owners {
		own := owner == cmp.Or(plan.Cut.Owner, storecopy.FirstOwner)
		if later, err := replacedLater(ctx, o.Store, plan, owner); err != nil {
			return nil, err
		} else if !own && !later {
			continue
		}

		ends, err := endsOf(ctx, o.Store, plan)
		if err != nil {
			return nil, err
		}
		if ends.owner = owner; !own { // That life may have given the same offsets to other records.
			ends.lowerTo(nil)
		}
		ends.Schemas = 0 // The store has the promoted site's own entries by now.
		if err := ends.stayBelowRecorded(ctx, o.Store, plan.Cluster); err != nil {
			return nil, err
		}
		lowered = append(lowered, ends)
	}
	return lowered, nil
}

// stayBelowRecorded keeps a restore from raising the ends. Another one may return to a life between the two, and changes none.
func (e *Ends) stayBelowRecorded(ctx context.Context, store object.Store, cluster string) error {
	recorded, err := loadEnds(ctx, store, storecopy.EndsKey(cluster, e.owner))
	if damaged(err) {
		return nil
	}
	if err != nil {
		return err
	}

	offsets := map[numbered]int64{}
	for id, partitions := range recorded.Topics {
		for number, end := range partitions {
			offsets[numbered{id, int32(number)}] = end.Offset
		}
	}
	e.lowerTo(offsets)

	// No restore changes which schemas both lives have, nor where the replaced one came from.
	e.Schemas, e.Former, e.Restored = recorded.Schemas, recorded.Former, recorded.Restored

	e.Hidden = e.Hidden || recorded.Hidden
	if recorded.Checkpoint != 0 && recorded.Checkpoint < e.Checkpoint {
		e.Digests, e.Keeping, e.Defaults = recorded.Digests, recorded.Keeping, recorded.Defaults
	}
	return nil
}

// replacedLater tells whether a life was replaced after a plan's checkpoint. Where its ends do not say,
// that holds for every checkpoint which a copier has brought.
func replacedLater(ctx context.Context, store object.Store, plan *Plan, owner string) (bool, error) {
	ends, err := loadEnds(ctx, store, storecopy.EndsKey(plan.Cluster, owner))
	switch {
	case err != nil && !damaged(err):
		return false, err
	case err != nil || ends.Checkpoint == 0:
		return plan.Copy != nil, nil
	}
	return ends.Checkpoint >= plan.Cut.Number, nil
}

// lowerTo takes each end down to an offset. Without any, nobody knows which records both sites have.
func (e *Ends) lowerTo(offsets map[numbered]int64) {
	e.Hidden = e.Hidden || offsets == nil

	for id, partitions := range e.Topics {
		for number := range partitions {
			partitions[number].Offset = min(partitions[number].Offset, offsets[numbered{id, int32(number)}])
		}
	}
}
