package storecopy

import (
	"context"
	"fmt"
	"slices"

	"thermocline/tiering/object"
	"thermocline/tiering/schemalog"
)

// smallestEntry is about the least that an entry of the schema log takes. Nothing records their sizes, but
// this tells an emptied one, and the placeholder that a promotion has written for a lost one.
const smallestEntry = 64

// SchemaCheck is the inventory of a schema log. Restores and scrubs need no other part: they hold the
// shards' states against the store by themselves, and those are newer than any checkpoint.
type SchemaCheck struct {
	Store   object.Store
	Cluster string
	// Last is an entry that the log is known to have had, or 0. Later ones that the store lists count too.
	Last uint64
	// Verify reads each entry. Otherwise only those are read that the store does not list, or lists as too small.
	Verify bool
}

// Lost describes the entries that are missing or damaged.
func (c SchemaCheck) Lost(ctx context.Context) ([]string, error) {
	a := newAudit(Options{To: c.Store}, c.Cluster)

	if !c.Verify {
		a.plausible = map[string]bool{}
		for info, err := range listing(ctx, c.Store, schemalog.EntriesPrefix(c.Cluster)) {
			if err != nil {
				return nil, fmt.Errorf("%s: %w", c.Store, err)
			}
			a.plausible[info.Key] = info.Size >= smallestEntry
		}
	}

	err := a.run(ctx, func(ctx context.Context) error { return a.schemas(ctx, c.Last) })
	slices.Sort(a.found.Lost)
	return a.found.Lost, err
}
