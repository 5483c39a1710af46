package restore

import (
	"context"

	"thermocline/tiering/object"
)

// checkSchemas finds the holes in the schema log. Only a copy has recorded where that log should end.
func checkSchemas(ctx context.Context, p *Plan, store object.Store) error {
	check := SchemaCheck{Store: store, Cluster: p.Cluster}
	if p.Copy != nil {
		check.Last = p.Copy.Schemas
	}

	lost, err := check.Lost(ctx)
	for _, reason := range lost {
		p.Gaps = append(p.Gaps, Gap{Partition: anyPartition, Reason: reason})
	}
	return err
}
