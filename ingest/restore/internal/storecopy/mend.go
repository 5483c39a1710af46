package storecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/upkeep/tables"
	"thermocline/tiering/format"
	"thermocline/tiering/iceberg"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/schemalog"
)

// This file checks a cluster's own store before the store that it has had before is given up.

// MendOptions name a cluster's store, and the one that the cluster has had before.
type MendOptions struct {
	Store, Former object.Store
	// Moved tells that the cluster has moved. Otherwise it was promoted, and gives the former one's numbers to other objects.
	Moved bool
	// Schemas is the last entry of the schema log that a promoted cluster has got, for a store whose state does not say.
	Schemas uint64
	// Owner is the life that was replaced, if the former store is of that life alone. Only then does the store's state say more.
	Owner string
	// Quick leaves out the files of tables. DryRun writes nothing.
	Quick, DryRun bool
}

// Mend checks all that a cluster's newest checkpoint needs, and copies from the former store what is missing or damaged.
// It reports no segment as missing: a cluster may have deleted those that no read is led to, so a restore's plan judges them.
// After a promotion it reads those that only this store has, since a merge may have put the former one's records there.
func Mend(ctx context.Context, o MendOptions) (Found, error) {
	o.Store, o.Former = archive.ConfirmingListings(o.Store), archive.ConfirmingListings(o.Former)

	found, err := mendOnce(ctx, o)
	if err != nil || len(found.Lost) == 0 {
		return found, err
	}

	// The cluster may have gone on to a newer state meanwhile, and deleted objects of the one that was checked.
	again, err := mendOnce(ctx, o)
	if !o.DryRun {
		again.Repaired = append(found.Repaired, again.Repaired...)
	}
	return again, err
}

func mendOnce(ctx context.Context, o MendOptions) (Found, error) {
	cluster, _, err := marker.Cluster(ctx, o.Store)
	if err != nil {
		return Found{}, fmt.Errorf("%s: %w", o.Store, err)
	}
	point, err := expectedPoint(ctx, o, cluster)
	if err != nil {
		return Found{}, err
	}

	a := newAudit(Options{From: o.Former, To: o.Store}, cluster)
	a.repairs, a.openEnded = !o.DryRun, o.Moved
	if o.Moved {
		a.leftOut = []format.Folder{format.KindSegment.Folder()}
	} else if a.check, err = checkOwnSegments(ctx, o, cluster, a.check); err != nil {
		return Found{}, err
	}
	if o.Quick {
		a.leftOut = append(a.leftOut, format.FolderTables)
	} else if o.Moved {
		a.earlierVersions = a.mendSnapshots
	}

	// The files of tables have random names.
	a.shared = func(key string) bool {
		folder := format.LayoutOf(key).Folder
		if o.Moved || folder == format.FolderCheckpoints || folder == format.KindSegment.Folder() {
			return o.Moved
		}
		return schemalog.EntryNumber(cluster, key) <= point.Schemas
	}
	a.noTable = func(ctx context.Context, prefix string, damage error) error {
		former, err := tables.Bucket{Store: o.Former, Cluster: cluster}.Backup(ctx, prefix, 0)
		if damage == nil && former != nil {
			a.noteLost("only %s has the table in %s", o.Former, prefix)
		}
		if tables.Damaged(err) {
			return damage
		}
		return cmp.Or(err, damage)
	}

	err = a.takeNewest(ctx, point, func() (*Point, error) { return expectedPoint(ctx, o, cluster) })
	if err == nil && o.Moved {
		err = mendMovedEnds(ctx, a)
	}

	slices.Sort(a.found.Repaired)
	slices.Sort(a.found.Lost)
	return a.found, err
}

// mendSnapshots checks a table's earlier snapshots in a cluster's store, since a restore may go back to one.
func (a *audit) mendSnapshots(ctx context.Context, newest *tables.Backup, _ uint64) error {
	snapshots, err := tables.Bucket{Store: a.store, Cluster: a.cluster}.Snapshots(ctx, newest.Prefix())
	if errors.Is(err, tables.ErrNoTable) { // It was removed meanwhile.
		return nil
	}
	if err != nil {
		return err
	}

	var last *tables.Backup
	for _, snapshot := range snapshots {
		err := a.mendSnapshotObject(ctx, snapshot, listItem(snapshot))
		if err == nil {
			err = snapshot.Each(ctx, last, func(o iceberg.Object) error { return a.mendSnapshotObject(ctx, snapshot, tableItem(snapshot, o)) })
		}

		if err == nil {
			last = snapshot
		} else if !tables.Damaged(err) && !errors.Is(err, tables.ErrNoTable) {
			return err
		}
	}
	return nil
}

// mendSnapshotObject reports no loss: what the former store lacks too is no reason to keep that.
func (a *audit) mendSnapshotObject(ctx context.Context, snapshot *tables.Backup, it item) error {
	var damage *lossError
	if err := a.read(ctx, it); !errors.As(err, &damage) {
		return err
	}

	// The files of a snapshot that has expired meanwhile may have erased rows, and must not return.
	if kept, err := snapshot.Kept(ctx); !kept {
		return err
	}

	err := a.transfer.checkOnly(ctx, it)
	if errors.As(err, &damage) {
		return nil
	}
	if err == nil {
		_, err = a.checkObject(ctx, it)
	}
	return err
}

// checkOwnSegments wraps a check, so that it passes over segments unless only the cluster's own store has them.
func checkOwnSegments(
	ctx context.Context, o MendOptions, cluster string, check func(context.Context, item) (bool, error),
) (func(context.Context, item) (bool, error), error) {
	segments := format.Prefix(cluster, format.KindSegment)
	inFormer, stop := finderOf(ctx, o.Former, segments)
	defer stop()

	own := map[string]bool{}
	for info, err := range listing(ctx, o.Store, segments) {
		if err != nil {
			return nil, err
		}

		shared, err := inFormer(info.Key)
		if err != nil {
			return nil, err
		}
		if !shared {
			own[info.Key] = true
		}
	}

	return func(ctx context.Context, it item) (bool, error) {
		if strings.HasPrefix(it.key, segments) && !own[it.key] {
			return true, nil
		}
		return check(ctx, it)
	}, nil
}

// recentAfterMove is for how long an earlier checkpoint is expected in a cluster's store. A restore looks back that far for transactions.
const recentAfterMove = 10 * time.Minute

// expectedPoint is the store's newest checkpoint, with the schemas that it has got from the former store.
func expectedPoint(ctx context.Context, o MendOptions, cluster string) (*Point, error) {
	own, err := checkpointNumbers(ctx, o.Store, cluster)
	if err != nil {
		return nil, err
	}
	if o.Moved {
		return pointAfterMove(ctx, o.Former, cluster, own)
	}
	if len(own) == 0 {
		return nil, fmt.Errorf("%s has no checkpoint", o.Store)
	}

	point := &Point{Checkpoint: slices.Max(own), Schemas: o.Schemas}
	state, err := ReadState(ctx, o.Store, cluster)
	if err != nil && !lost(err) {
		return nil, fmt.Errorf("%s: %w", o.Store, err)
	}
	if err == nil && state.Newest() != nil && cmp.Or(state.Newest().Owner, FirstOwner) == o.Owner {
		point.Schemas = max(point.Schemas, state.Newest().Schemas)
	}
	return point, nil
}

// pointAfterMove also expects the old store's last checkpoints, but none before the new store's oldest: the cluster has deleted those.
func pointAfterMove(ctx context.Context, old object.Store, cluster string, own []uint64) (*Point, error) {
	former, err := checkpointNumbers(ctx, old, cluster)
	if err != nil {
		return nil, err
	}
	all := slices.Concat(own, former)
	if len(all) == 0 {
		return nil, errors.New("neither store has a checkpoint")
	}

	point := &Point{Checkpoint: slices.Max(all), CheckpointAt: time.Now(), RecentMilli: recentAfterMove.Milliseconds()}
	point.Since = point.Checkpoint
	for len(own) > 0 && point.Since > own[0] && slices.Contains(all, point.Since-1) {
		point.Since--
	}

	point.Schemas, err = LastSchemaEntry(ctx, old, cluster)
	return point, err
}

// checkpointNumbers lists a store's, in ascending order.
func checkpointNumbers(ctx context.Context, store object.Store, cluster string) (numbers []uint64, _ error) {
	cuts, err := archive.Cuts(ctx, store, cluster)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", store, err)
	}

	for _, c := range slices.Backward(cuts) {
		numbers = append(numbers, c.Number)
	}
	return numbers, nil
}
