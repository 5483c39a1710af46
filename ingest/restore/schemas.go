package restore

import (
	"bytes"
	"context"
	"errors"

	"thermocline/tiering/object"
	"thermocline/tiering/schemalog"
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

// reserveLostSchemas keeps the new life from taking the numbers of the last entries, if a copy has lost those.
// Brokers pass over the placeholder as over any damaged entry, and the lost one can take its place later.
func reserveLostSchemas(ctx context.Context, p *Plan, store object.Store) error {
	if p.Copy.Schemas == 0 {
		return nil
	}

	key := schemalog.EntryKey(p.Cluster, p.Copy.Schemas)
	if _, err := store.Head(ctx, key); !errors.Is(err, object.ErrNotFound) {
		if damaged(err) {
			return nil
		}
		return err
	}

	placeholder := []byte("lost\n")
	return store.Put(ctx, key, bytes.NewReader(placeholder), object.PutOptions{IfAbsent: true, CRC32C: object.CRC32C(placeholder)})
}
