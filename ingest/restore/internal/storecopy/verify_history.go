package storecopy

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"thermocline/ingest/upkeep/tables"
	"thermocline/tiering/object"
	"thermocline/tiering/schemalog"
)

// This file limits what Verify takes from a source of another life. After a restore or a promotion, two stores
// may have different objects under one number, and each of them is intact.

// otherHistory is why an object is not taken from such a source.
const otherHistory = "the source does not end with a checkpoint of the copy's life of the cluster, so its object may be of another history. " +
	"Give the store that the copier reads as --from, and let the copier catch up first"

// distrustSource has an audit take only what is shown to be the same in both stores. A checkpoint names its
// owner, which the inventory checks, and the files of tables have random names.
func (v *verifier) distrustSource(ctx context.Context) error {
	common, err := v.lastCommonSchema(ctx)
	if err != nil {
		return err
	}

	v.audit.shared = func(key string) bool {
		return schemalog.EntryNumber(v.cluster, key) <= common && !tables.IsRestoreNote(key)
	}
	v.audit.unshared = otherHistory

	// The source may list segments with Raft indexes that the copy's life has used for other entries.
	v.audit.other = nil
	v.audit.earlierVersions = nil

	v.audit.noTable = func(_ context.Context, _ string, damage error) error {
		if damage == nil {
			return nil
		}
		return fmt.Errorf("%w. It is not copied again: %s", damage, otherHistory)
	}
	return nil
}

// lastCommonSchema returns the number of the last entry that both stores have alike, or 0. An entry names its
// writer, so two logs that have parted never agree again.
func (v *verifier) lastCommonSchema(ctx context.Context) (uint64, error) {
	numbers, err := schemaEntries(ctx, v.o.To, v.cluster)
	if err != nil {
		return 0, err
	}

	for _, number := range slices.Backward(numbers) {
		if alike, err := isAlike(ctx, v.o.From, v.o.To, schemalog.EntryKey(v.cluster, number)); alike || err != nil {
			return number, err
		}
	}
	return 0, nil
}

// isAlike tells whether both stores have a small object, with the same bytes.
func isAlike(ctx context.Context, from, to object.Store, key string) (bool, error) {
	copied, err := readSmall(ctx, to, key)
	if lost(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("the destination %s: %w", to, err)
	}

	original, err := readSmall(ctx, from, key)
	if err != nil && !lost(err) {
		return false, fmt.Errorf("the source %s: %w", from, err)
	}
	return err == nil && bytes.Equal(copied, original), nil
}
