package tables

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"thermocline/tiering/iceberg"
	"thermocline/tiering/object"
)

// This file is about the earlier versions that a second store needs of an upsert table. A row that
// does not return at a restore has replaced another, which only those have.

// Lookback says how far back a restore may take a table.
type Lookback struct {
	// Since is a time in Unix milliseconds.
	Since int64
	// Restore is the checkpoint of the cluster's last restore. A table that has yet to follow that may go back any distance.
	Restore uint64
}

// NeedsEarlier tells that a restore may go back to an earlier version.
func (b *Backup) NeedsEarlier(l Lookback) bool {
	return b.v.Mode != "" && (b.v.UpdatedMilli > l.Since || b.v.Restore < l.Restore)
}

// Earlier returns those of a table's versions that a restore may go back to, the oldest first. Its store may be another than the backup's.
func (b Bucket) Earlier(ctx context.Context, newest *Backup, l Lookback) (earlier []*Backup, _ error) {
	all, err := b.backups(ctx, newest.prefix)
	if err == nil {
		err = checkIsListed(ctx, all, newest.MetadataKey())
	}
	if err != nil {
		return nil, err
	}

	for position, file := range slices.Backward(all.files) {
		if all.number(file) >= newest.Version() {
			continue
		}

		v, err := all.at(ctx, position)
		if Damaged(err) || errors.Is(err, object.ErrNotFound) {
			continue // A still earlier one serves too.
		}
		if err != nil {
			return nil, err
		}

		// A table that has gone on after a loss has later commits under lower numbers.
		if v.UUID != newest.v.UUID || v.Current() == nil || v.UpdatedMilli > newest.v.UpdatedMilli {
			break
		}

		backup := backupOf(b, newest.prefix, v, file)
		backup.superseded = true
		earlier = append(earlier, backup)
		if !backup.NeedsEarlier(l) {
			break
		}
	}

	slices.Reverse(earlier)
	return earlier, nil
}

// checkIsListed fails for a listing that leaves out a metadata file which the store has. It then proves nothing of the others.
func checkIsListed(ctx context.Context, all *backups, key string) error {
	if slices.ContainsFunc(all.files, func(file object.Info) bool { return file.Key == key }) {
		return nil
	}

	switch _, err := all.Store.Head(ctx, key); {
	case errors.Is(err, object.ErrNotFound), errors.Is(err, object.ErrCorrupt):
		return nil
	case err != nil:
		return err
	}
	return fmt.Errorf("expected a listing with %s, which the store has, found one without it: %w", key, object.ErrUnavailable)
}

// Snapshots returns those that a table in a cluster's store keeps before its current one, the oldest first.
// They share one metadata file, so they serve only to find their objects.
func (b Bucket) Snapshots(ctx context.Context, prefix string) (earlier []*Backup, _ error) {
	v, err := b.load(ctx, prefix)
	if err != nil {
		return nil, err
	}

	for _, s := range v.Snapshots[:max(len(v.Snapshots)-1, 0)] {
		table := *v.Table
		table.Snapshots = []iceberg.Snapshot{s}

		then := *v
		then.Table = &table
		earlier = append(earlier, backupOf(b, prefix, &then, object.Info{}))
	}
	return earlier, nil
}

// Versions lists the numbers of a table's metadata files, in ascending order.
func (b Bucket) Versions(ctx context.Context, prefix string) (numbers []int64, _ error) {
	all, err := b.backups(ctx, prefix)
	for _, file := range all.files {
		numbers = append(numbers, all.number(file))
	}
	return numbers, err
}

// CheckIn fails unless a store has the version, and each of its objects with its size.
func (b *Backup) CheckIn(ctx context.Context, store object.Store) error {
	second := Bucket{Store: store, Cluster: b.bucket.Cluster}
	sizes, err := second.sizes(ctx, b.prefix)
	if err != nil {
		return err
	}

	v, err := second.loadVersion(ctx, b.prefix, b.Version(), sizes[metadataName(b.Version())])
	if err != nil {
		return err
	}

	checkSize := func(o iceberg.Object) error {
		if sizes[o.Name] != o.Size {
			return damaged(b.prefix+o.Name, fmt.Errorf("expected %d bytes, found %d", o.Size, sizes[o.Name]))
		}
		return nil
	}
	if err := second.eachObject(ctx, b.prefix, v.Current(), checkSize); err != nil || !b.v.RowKeys {
		return err
	}
	return b.bucket.eachDeletedKeys(ctx, b.prefix, b.v.Current(), 0, checkSize)
}
