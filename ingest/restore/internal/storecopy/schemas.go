package storecopy

import (
	"context"
	"slices"

	"thermocline/tiering/object"
)

// SchemaCheck is the inventory of a schema log. Restores and scrubs need no other part: they hold the
// shards' states against the store by themselves, and those are newer than any checkpoint.
type SchemaCheck struct {
	Store   object.Store
	Cluster string
	// Last is an entry that the log is known to have had, or 0. Later ones that the store lists count too.
	Last uint64
	// Verify reads each entry. Otherwise only those are asked for that the store does not list.
	Verify bool
}

// Lost describes the entries that are missing or damaged.
func (c SchemaCheck) Lost(ctx context.Context) ([]string, error) {
	a := newAudit(Options{To: c.Store}, c.Cluster)
	a.listedIsEnough = !c.Verify

	err := a.run(ctx, func(ctx context.Context) error { return a.schemas(ctx, c.Last) })
	slices.Sort(a.found.Lost)
	return a.found.Lost, err
}
