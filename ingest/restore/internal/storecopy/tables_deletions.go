package storecopy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"thermocline/ingest/upkeep/tables"
	"thermocline/tiering/object"
)

// This file is about the objects in which a Debezium table remembers its recent deletions. Without one a deleted row can come back.
// Brokers and copiers of 0.3.0 do not keep them, so one counts as missing only if a point has recorded it, or the cluster's former store has it.

// recordDeletedKeys notes in the round's point which of them the copy has got.
func (r *round) recordDeletedKeys(ctx context.Context) error {
	var before map[string][]string
	if r.last != nil {
		before = r.last.DeletedKeys
	}

	r.next.DeletedKeys = map[string][]string{}
	for prefix := range r.next.Tables {
		r.next.DeletedKeys[prefix] = before[prefix]
	}

	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(r.o.Parallel)
	for _, backup := range r.tables {
		if r.copiedTables[backup.Prefix()] != backup { // Its loss was accepted.
			continue
		}

		g.Go(func() error {
			names, err := copiedDeletedKeys(ctx, r.o.To, backup, before[backup.Prefix()])

			mu.Lock()
			defer mu.Unlock()
			r.next.DeletedKeys[backup.Prefix()] = names
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("the destination %s: %w", r.o.To, err)
	}

	maps.DeleteFunc(r.next.DeletedKeys, func(_ string, names []string) bool { return len(names) == 0 })
	return nil
}

// copiedDeletedKeys returns the names of a version's that the copy has, or has had.
func copiedDeletedKeys(ctx context.Context, copied object.Store, backup *tables.Backup, recorded []string) (names []string, _ error) {
	all, err := backup.DeletedKeys(ctx, copied)
	if tables.Damaged(err) { // That is for --verify to mend, and must not stop the copier.
		return recorded, nil
	}
	if err != nil {
		return nil, err
	}

	for _, o := range all {
		has := slices.Contains(recorded, o.Name)
		if !has {
			if has, err = isWhole(ctx, copied, backup.Prefix()+o.Name); err != nil {
				return nil, err
			}
		}
		if has {
			names = append(names, o.Name)
		}
	}
	return names, nil
}

// deletedKeys checks those of a table's newest version.
func (v *inventory) deletedKeys(ctx context.Context, backup *tables.Backup, recorded []string) error {
	all, err := backup.DeletedKeys(ctx, v.store)
	if tables.Damaged(err) {
		return nil // Whoever checks the table's files reports its manifest list.
	}
	if err != nil {
		return err
	}

	for _, o := range all {
		it := tableItem(backup, o)

		// A cluster's store has no record of them.
		expected := slices.Contains(recorded, o.Name)
		if !v.ownerKnown && v.other != nil {
			if expected, err = isWhole(ctx, v.other, it.key); err != nil {
				return fmt.Errorf("%s: %w", v.other, err)
			}
		}
		if !expected {
			continue
		}

		if _, err := v.check(ctx, it); err != nil {
			return err
		}
	}
	return nil
}

// isWhole tells that a store has an object, and knows of no damage to it.
func isWhole(ctx context.Context, store object.Store, key string) (bool, error) {
	_, err := store.Head(ctx, key)
	if errors.Is(err, object.ErrNotFound) || errors.Is(err, object.ErrCorrupt) {
		return false, nil
	}
	return err == nil, err
}
