package storecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"thermocline/ingest/upkeep/tables"
	"thermocline/tiering/iceberg"
	"thermocline/tiering/object"
)

// This file copies and mends the earlier versions that a restore may take an upsert table back to.
// One that the source has let go of is left out: a restore tells if it misses that.

// earlierVersions returns the source's, and the numbers of all versions in the copy.
func (c *Copier) earlierVersions(ctx context.Context, newest *tables.Backup, l tables.Lookback) (earlier []*tables.Backup, copied []int64, err error) {
	if !newest.NeedsEarlier(l) {
		return nil, nil, nil
	}

	if earlier, err = (tables.Bucket{Store: c.o.From, Cluster: c.cluster}).Earlier(ctx, newest, l); err != nil {
		return nil, nil, fmt.Errorf("the source %s: %w", c.o.From, err)
	}
	if copied, err = (tables.Bucket{Store: c.o.To, Cluster: c.cluster}).Versions(ctx, newest.Prefix()); err != nil {
		return nil, nil, fmt.Errorf("the destination %s: %w", c.o.To, err)
	}
	return earlier, copied, nil
}

// copyEarlierVersions is for a table that is new in the copy. Later rounds leave such versions behind by themselves.
func (r *round) copyEarlierVersions(ctx context.Context, newest *tables.Backup) error {
	if recordedVersion(r, newest.Prefix()) > 0 {
		return nil
	}

	lookback := tables.Lookback{Since: r.newest().UnixMilli - r.recentMilli(), Restore: r.newest().restored.Cut}
	earlier, copied, err := r.earlierVersions(ctx, newest, lookback)
	if err != nil {
		return err
	}

	var last *tables.Backup
	for _, version := range earlier {
		if len(copied) > 0 && version.Version() <= slices.Max(copied) {
			continue
		}

		if err := putTable(ctx, r.Copier, version, last, r.guard); err == nil {
			last = version
		} else if !errors.Is(err, ErrLoss) {
			return err
		}
	}
	return nil
}

// mendEarlierVersions copies again those that are not whole, and those before the copy's oldest. A copier skips others between two rounds.
func (v *verifier) mendEarlierVersions(ctx context.Context, newest *tables.Backup, restore uint64) error {
	point := v.audit.recorded
	if point.RecentMilli == 0 { // A copier of 0.3.0 does not copy them.
		return nil
	}

	// A copier may have gone on since the audit began, and has swept what its newest point does not need.
	state, err := ReadState(ctx, v.o.To, v.cluster)
	if err != nil {
		return fmt.Errorf("the destination %s: %w", v.o.To, err)
	}
	point = cmp.Or(state.Newest(), point)

	earlier, copied, err := v.earlierVersions(ctx, newest, tables.Lookback{Since: point.CheckpointAt.UnixMilli() - point.RecentMilli, Restore: restore})
	if err != nil || len(copied) == 0 {
		return err
	}

	owned := map[string]bool{newest.ListKey(): true}
	for _, version := range earlier {
		if slices.Contains(copied, version.Version()) {
			owned[version.ListKey()] = true
		}
	}

	var last *tables.Backup
	for _, version := range earlier {
		expected := version.Version() < copied[0] || slices.Contains(copied, version.Version())

		// A manifest list that belongs to no version of the copy shows that its metadata file is lost.
		if !expected && !owned[version.ListKey()] {
			expected, err = exists(ctx, v.o.To, version.ListKey())
		}
		if expected && err == nil {
			err = v.mendEarlierVersion(ctx, version)
		}
		if expected && err == nil {
			last, err = v.readEarlierVersion(ctx, version, last)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readEarlierVersion audits a version's manifest list, and the files that it has added since the last one that was read whole, and returns which that is now.
func (v *verifier) readEarlierVersion(ctx context.Context, version, last *tables.Backup) (*tables.Backup, error) {
	if err := v.readEarlierObject(ctx, listItem(version)); err != nil {
		return last, err
	}

	err := version.Each(ctx, last, func(o iceberg.Object) error { return v.readEarlierObject(ctx, tableItem(version, o)) })
	if tables.Damaged(err) {
		return last, nil
	}
	return version, err
}

// readEarlierObject passes over one that is missing: either store may let go of an earlier version at any time.
func (v *verifier) readEarlierObject(ctx context.Context, it item) error {
	var damage *lossError
	if err := v.audit.read(ctx, it); !errors.As(err, &damage) {
		return err
	}
	if v.audit.isMissing(ctx, it.key) {
		return nil
	}

	_, err := v.audit.checkObject(ctx, it)
	return err
}

func (v *verifier) mendEarlierVersion(ctx context.Context, version *tables.Backup) error {
	damage := version.CheckIn(ctx, v.o.To)
	if !tables.Damaged(damage) {
		return damage
	}

	// putTable keeps a metadata file that is there, even a damaged one.
	replace := func(ctx context.Context) error {
		if err := v.checkFence(ctx); err != nil {
			return err
		}
		return remove(ctx, v.o.To, []string{version.MetadataKey()})
	}

	err := putTable(ctx, v.Copier, version, nil, replace)
	if errors.Is(err, ErrLoss) {
		return nil
	}
	if errors.Is(err, object.ErrDenied) {
		return fmt.Errorf("the copy lacks %s or one of its files, and these keys may not copy it: %w", version.MetadataKey(), err)
	}

	if err == nil {
		v.audit.noteRepaired(version.MetadataKey(), errors.New("this earlier version of a table was missing or damaged, or one of its files"))
	}
	return err
}
