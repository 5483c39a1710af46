package storecopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/iceberg"
	"thermocline/tiering/object"
	"thermocline/tiering/schemalog"
)

// unlistedMax is how many schema entries in a row are asked for although no store lists them. More get one report together.
const unlistedMax = 16

// inventory goes through the objects that one state of a cluster needs. It goes by what should be there, so it also
// misses the newest object of a kind. It reads each object after the call for it, so whoever checks may repair it.
type inventory struct {
	store   object.Store
	cluster string
	// other is a store that may know the names of segments which this one has lost. It may be nil.
	other    object.Store
	parallel int
	// leftOut are the folders that the caller checks in another way. Of tables, only the versions are checked then.
	leftOut []format.Folder
	// twins asks for the second copy of each run too. A copier always writes it, and older brokers did not.
	twins bool
	// ownerKnown tells that the checkpoints must have the point's owner, also if that is empty.
	ownerKnown bool
	// openEnded asks for all later segments and table versions that the other store has, since no point says how far they go.
	openEnded bool
	// plausible are the keys of the schema entries that need not be read.
	plausible map[string]bool

	// check is called with each object. Several goroutines call it, and the functions below.
	check func(context.Context, item) (intact bool, err error)
	// lacks is told of what is missing and has no key that would be known.
	lacks func(format string, args ...any)
	// noTable is called for a table of which the store has no readable version. damage is nil if it has none at all.
	noTable func(ctx context.Context, prefix string, damage error) error
	// unrecordedVersion, if set, returns the version that a table must have if its point records none, or 0.
	unrecordedVersion func(ctx context.Context, prefix string) (int64, error)
	// earlierVersions, if set, is called with each table's newest version. Only another store can tell which earlier ones there should be.
	earlierVersions func(ctx context.Context, newest *tables.Backup, restore uint64) error

	group *errgroup.Group
	// tiered has the snapshots that were checked, with what shard has returned. seen has the other objects, at
	// 8 bytes each: the random parts of their names.
	tiered map[format.Name]uint64
	seen   map[uint64]bool
	// excused tells that damage was passed over, because its checkpoint had expired. A newer one may need the object too.
	excused atomic.Bool
}

// take checks all that a restore to a point needs.
func (v *inventory) take(ctx context.Context, point *Point) error {
	return v.run(ctx, func(ctx context.Context) error { return v.point(ctx, point) })
}

// run calls a part of the inventory, and waits for the checks that this has started.
func (v *inventory) run(ctx context.Context, part func(context.Context) error) error {
	v.group, ctx = errgroup.WithContext(ctx)
	v.group.SetLimit(v.parallel)
	v.tiered, v.seen = map[format.Name]uint64{}, map[uint64]bool{}

	err := part(ctx)
	if failed := v.group.Wait(); failed != nil {
		return failed
	}
	return err
}

func (v *inventory) point(ctx context.Context, point *Point) error {
	cuts, err := v.checkpoints(ctx, point)
	if err != nil || len(cuts) == 0 {
		return err
	}

	if err := v.reaches(ctx, point, cuts[0]); err != nil {
		return err
	}

	// The segments as they were uploaded are needed from the oldest checkpoint on.
	var tiered map[uint32]uint64
	for _, cut := range cuts {
		if tiered, err = v.shards(ctx, cut); err != nil {
			return err
		}
	}

	reaches := point.Shards
	if v.openEnded {
		if reaches, err = openReaches(cuts[0]); err != nil {
			return err
		}
	}
	for id, reach := range reaches {
		l := &laterSegments{shard: id, after: max(tiered[id], partition.BootstrapIndex), last: reach.Index, neededBy: cuts[len(cuts)-1].Number}
		if err := v.later(ctx, l); err != nil {
			return err
		}
	}

	if err := v.schemas(ctx, point.Schemas); err != nil {
		return err
	}
	return v.tables(ctx, cuts[0], point)
}

// checkpoints checks a point's last one and the recent ones before it, and returns them. Only the first has its rows.
func (v *inventory) checkpoints(ctx context.Context, point *Point) (cuts []*format.Cut, _ error) {
	recent := point.CheckpointAt.UnixMilli() - point.RecentMilli

	for number := point.Checkpoint; ; number-- {
		cut, err := v.checkpoint(ctx, number, point.Owner)
		if cut == nil {
			return cuts, err
		}
		if len(cuts) > 0 {
			cut.Rows = nil
		}

		cuts = append(cuts, cut)
		if point.Since == 0 || number <= point.Since || cut.UnixMilli <= recent {
			return cuts, nil
		}
	}
}

// shards checks a checkpoint's snapshots, and all that they refer to. It returns the last Raft index of each one's segments.
func (v *inventory) shards(ctx context.Context, cut *format.Cut) (map[uint32]uint64, error) {
	tiered := map[uint32]uint64{}

	for _, s := range cut.Snapshots {
		index, known := v.tiered[s.Object]
		if !known {
			var err error
			if index, err = v.shard(ctx, s.Object, cut.Number); err != nil {
				return nil, err
			}
		}
		v.tiered[s.Object], tiered[s.Object.Shard] = index, index
	}
	return tiered, nil
}

func (v *inventory) wants(folder format.Folder) bool { return !slices.Contains(v.leftOut, folder) }

// start checks an object in the background.
func (v *inventory) start(ctx context.Context, it item) {
	v.group.Go(func() error {
		_, err := v.check(ctx, it)
		return err
	})
}

// checkpoint returns nil if it is not intact.
func (v *inventory) checkpoint(ctx context.Context, number uint64, owner string) (cut *format.Cut, _ error) {
	check := checkBytes(func(body []byte) (err error) {
		cut, err = format.ParseCut(body)
		switch {
		case err != nil:
			return err
		case cut.Number != number:
			return fmt.Errorf("found checkpoint %d: %w", cut.Number, format.ErrCorrupt)
		case v.ownerKnown && cut.Owner != owner:
			return fmt.Errorf("expected the owner %q, found %q: it is of another history. Give the store that the copier reads as --from", owner, cut.Owner)
		}
		return nil
	})

	if intact, err := v.check(ctx, item{key: format.CutKey(v.cluster, number), size: unknownSize, check: check}); !intact {
		return nil, err
	}
	return cut, nil
}

// shard checks a snapshot, and all that it refers to. It returns the last Raft index of the snapshot's segments,
// or the highest there is if that is not known.
func (v *inventory) shard(ctx context.Context, snapshot format.Name, neededBy uint64) (tiered uint64, _ error) {
	var m *format.Manifest
	check := func(body object.Body, _ uint32) (err error) {
		m, err = checkSnapshot(body, v.cluster, snapshot)
		return err
	}
	it := item{key: format.ObjectKey(v.cluster, snapshot.Key()), size: unknownSize, check: check, neededBy: neededBy}
	if intact, err := v.check(ctx, it); !intact {
		return unknownIndex, err
	}

	lost, err := tiering.EachReference(ctx, v.store, v.cluster, m, func(r tiering.Reference) error { return v.reference(ctx, r, neededBy) })
	if lost && !v.hasExpired(ctx, neededBy) {
		v.lacks("a part of the directory of shard %d cannot be read", snapshot.Shard)
	}
	return m.TieredIndex, err
}

// hasExpired tells that a checkpoint was deleted since it was read. What only that one needed may then be gone too.
func (v *inventory) hasExpired(ctx context.Context, checkpoint uint64) bool {
	expired := checkpoint != 0 && v.isMissing(ctx, format.CutKey(v.cluster, checkpoint))
	if expired {
		v.excused.Store(true)
	}
	return expired
}

func (v *inventory) isMissing(ctx context.Context, key string) bool {
	_, err := v.store.Head(ctx, key)
	return errors.Is(err, object.ErrNotFound)
}

// isNew tells an object that has not come up before.
func (v *inventory) isNew(name format.Name) bool {
	known := v.seen[name.Random]
	v.seen[name.Random] = true
	return !known
}

func (v *inventory) reference(ctx context.Context, r tiering.Reference, neededBy uint64) error {
	it := itemOf(v.cluster, r)
	it.neededBy = neededBy

	if r.Leads == nil {
		if v.wants(r.Name.Kind.Folder()) && (v.twins || !r.Twin) && v.isNew(r.Name) {
			v.start(ctx, it)
		}
		return ctx.Err()
	}
	if !v.isNew(r.Name) {
		return tiering.SkipRun
	}

	intact, err := v.check(ctx, it)
	if !intact && err == nil {
		return tiering.SkipRun
	}
	return err
}

// schemas checks the schema log up to an entry, or further if the store has more. A copier of 0.3.0 has not recorded the last one.
func (v *inventory) schemas(ctx context.Context, last uint64) error {
	listed, err := schemaEntries(ctx, v.store, v.cluster)
	if err != nil {
		return err
	}
	if len(listed) > 0 {
		last = max(last, listed[len(listed)-1])
	}

	if v.other != nil && uint64(len(listed)) < last {
		others, err := schemaEntries(ctx, v.other, v.cluster)
		if err != nil {
			return err
		}
		listed = append(listed, others...)
		slices.Sort(listed)
	}

	for number := uint64(1); number <= last && ctx.Err() == nil; number++ {
		if v.plausible[schemalog.EntryKey(v.cluster, number)] {
			continue
		}

		i, _ := slices.BinarySearch(listed, number)
		end := last
		if i < len(listed) {
			end = min(end, listed[i]-1)
		}
		if end >= number+unlistedMax {
			v.lacks("the entries %d to %d of the schema log are missing, and no other store of the same history has them", number, end)
			number = end
			continue
		}

		v.start(ctx, schemaItem(v.cluster, number))
	}
	return ctx.Err()
}

// LastSchemaEntry returns the number of the newest that a store has, or 0.
func LastSchemaEntry(ctx context.Context, store object.Store, cluster string) (uint64, error) {
	numbers, err := schemaEntries(ctx, store, cluster)
	if len(numbers) == 0 {
		return 0, err
	}
	return numbers[len(numbers)-1], nil
}

// schemaEntries lists the numbers of a store's, in ascending order.
func schemaEntries(ctx context.Context, store object.Store, cluster string) (numbers []uint64, err error) {
	if numbers, err = schemalog.EntryNumbers(ctx, store, cluster); err != nil {
		return nil, fmt.Errorf("%s: %w", store, err)
	}
	return numbers, nil
}

// tables checks the newest version of each table that outlives its topic's records.
func (v *inventory) tables(ctx context.Context, cut *format.Cut, point *Point) error {
	prefixes, err := outlivingTables(cut)
	if err != nil {
		return err
	}
	cluster, err := metadata.CutCluster(archive.Rows(cut))
	if err != nil {
		return err
	}

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(v.parallel)
	for _, prefix := range prefixes {
		g.Go(func() error { return v.table(ctx, prefix, point, cluster.Restored.Cut) })
	}
	return g.Wait()
}

// table checks one. restore is the checkpoint of the cluster's last restore.
func (v *inventory) table(ctx context.Context, prefix string, point *Point, restore uint64) error {
	if err := v.othersVersion(ctx, prefix); err != nil {
		return err
	}

	backup, err := v.newestVersion(ctx, prefix, point.Tables[prefix])
	if backup != nil {
		if err = v.tableFiles(ctx, backup); err == nil {
			err = v.deletedKeys(ctx, backup, point.DeletedKeys[prefix])
		}
		if err == nil {
			err = v.wayBack(ctx, backup, restore)
		}
	}

	if tables.Damaged(err) {
		v.lacks("a table cannot be read: %v", err)
		return nil
	}
	return err
}

// newestVersion returns a table's, or nil. One that noTable has brought back may lack more, so it is checked like any other.
func (v *inventory) newestVersion(ctx context.Context, prefix string, recorded int64) (_ *tables.Backup, err error) {
	bucket := tables.Bucket{Store: v.store, Cluster: v.cluster}

	if recorded == 0 && v.unrecordedVersion != nil {
		if recorded, err = v.unrecordedVersion(ctx, prefix); err != nil {
			return nil, err
		}
	}

	backup, err := bucket.Recorded(ctx, prefix, recorded)
	if backup != nil || err != nil && !tables.Damaged(err) {
		return backup, err
	}

	if err := v.noTable(ctx, prefix, err); err != nil {
		return nil, err
	}
	return bucket.Recorded(ctx, prefix, recorded)
}

// wayBack checks what a table needs if a restore takes it back. restore is the checkpoint of the last one.
func (v *inventory) wayBack(ctx context.Context, backup *tables.Backup, restore uint64) error {
	if err := v.restoreNotes(ctx, backup, restore); err != nil || v.earlierVersions == nil {
		return err
	}
	return v.earlierVersions(ctx, backup, restore)
}

// restoreNotes checks what the restores up to a checkpoint have left for a table that has yet to follow them.
func (v *inventory) restoreNotes(ctx context.Context, backup *tables.Backup, restore uint64) error {
	// In a cluster's store the table deletes them at any moment, and a restore's plan reads them.
	if !v.ownerKnown || backup.Followed() >= restore {
		return nil
	}

	for _, store := range []object.Store{v.store, v.other} {
		if store == nil {
			continue
		}

		notes, err := tables.Bucket{Store: store, Cluster: v.cluster}.RestoreNotes(ctx, backup.Prefix(), backup.Followed(), restore)
		if err != nil {
			return fmt.Errorf("%s: %w", store, err)
		}
		for _, note := range notes {
			if _, err := v.check(ctx, noteItem(note.Key)); err != nil {
				return err
			}
		}
	}
	return nil
}

// othersVersion checks the metadata file of a table's last version in the other store, unless this one has that or a later one.
func (v *inventory) othersVersion(ctx context.Context, prefix string) error {
	if !v.openEnded {
		return nil
	}

	last, err := tables.Bucket{Store: v.other, Cluster: v.cluster}.Backup(ctx, prefix, 0)
	if tables.Damaged(err) {
		return nil
	}
	if last == nil {
		return err
	}

	_, err = tables.BackupFrom(ctx, tables.Bucket{Store: v.store, Cluster: v.cluster}, prefix, last.Version(), nil)
	if tables.Damaged(err) {
		check := checkBytes(func(body []byte) error {
			table, err := iceberg.ParseTable(body)
			if err == nil && table.Version != last.Version() {
				return fmt.Errorf("expected version %d, found %d", last.Version(), table.Version)
			}
			return err
		})
		_, err = v.check(ctx, item{key: last.MetadataKey(), size: unknownSize, check: check})
	}
	return err
}

func (v *inventory) tableFiles(ctx context.Context, backup *tables.Backup) error {
	if !v.wants(format.FolderTables) {
		return nil
	}
	if intact, err := v.check(ctx, listItem(backup)); !intact {
		return err
	}

	// A manifest is checked before its files are read from it.
	whole := true
	err := backup.Each(ctx, nil, func(o iceberg.Object) error {
		intact, err := v.check(ctx, tableItem(backup, o))
		whole = whole && intact
		return err
	})

	if !whole && tables.Damaged(err) {
		return nil // That manifest has been reported.
	}
	return err
}

// checkBytes makes an item's check of one that takes a small object whole.
func checkBytes(check func([]byte) error) func(object.Body, uint32) error {
	return func(body object.Body, _ uint32) error {
		whole, err := io.ReadAll(io.NewSectionReader(body, 0, body.Size()))
		if err != nil {
			return err
		}
		return check(whole)
	}
}
