package upkeep

import (
	"context"

	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/object"
)

// checkSchemas adds the lost entries of the schema registry's log to the damage of the first shard.
func (u *Upkeep) checkSchemas(ctx context.Context, id metadata.ShardID, w Wish, found *tiering.ScrubReport) error {
	shards := u.o.View.Cluster().Shards
	if u.Schemas == nil || len(shards) == 0 || shards[0].ID != id {
		return nil
	}

	lost, err := u.Schemas(ctx, w)
	for _, problem := range lost {
		found.Damaged++
		if len(found.Damage) < object.BatchKeysMax {
			found.Damage = append(found.Damage, tiering.Damage{Object: "the schema registry's log", Problem: problem})
		}
	}
	return err
}
