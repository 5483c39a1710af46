package tables

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/iceberg"
	"thermocline/tiering/object"
)

// This file is for a second store, which has the tables that outlive their topics. Each metadata file
// there has only the snapshot that was current when it was copied.

// Backup is a version of a table on its way into a second store.
type Backup struct {
	bucket Bucket
	prefix string
	v      *Version
	// listed is its metadata file as the store has listed it.
	listed object.Info
	// superseded tells that it is copied beside a later version.
	superseded bool
}

// Outliving returns the prefixes of the tables that outlive their topics' records.
func (b Bucket) Outliving(topics []*metadata.Topic) (prefixes []string) {
	for _, t := range topics {
		if settings.TableOf(t.Config).Outlives() {
			prefixes = append(prefixes, b.Prefix(t))
		}
	}
	return prefixes
}

// Backup returns a table as it is now. It returns nil if that has no snapshot, or no higher version than after.
func (b Bucket) Backup(ctx context.Context, prefix string, after int64) (*Backup, error) {
	return newestBackup(ctx, b, prefix, 0, func(number int64, _ object.Info) bool { return number <= after })
}

// BackupFrom is Backup for a table that has had the version least, after an earlier backup or nil. A table that has
// lost a version gives its number to another, so it is the file that must differ from the earlier one's.
func BackupFrom(ctx context.Context, b Bucket, prefix string, least int64, earlier *Backup) (*Backup, error) {
	return newestBackup(ctx, b, prefix, least, func(_ int64, file object.Info) bool { return earlier != nil && file == earlier.listed })
}

func newestBackup(ctx context.Context, b Bucket, prefix string, least int64, isKnown func(number int64, file object.Info) bool) (*Backup, error) {
	number, file, err := b.newest(ctx, prefix)
	if err == nil && number < least {
		return nil, cmp.Or(checkListing(ctx, b, prefix, least), damaged(prefix+metadataName(least), object.ErrNotFound))
	}
	if err == nil && number == 0 {
		return nil, checkHasNoVersion(ctx, b, prefix)
	}
	if err != nil || isKnown(number, file) {
		return nil, err
	}

	v, err := loadNewest(ctx, b, prefix, number, file.Size)
	if err != nil || v.Current() == nil {
		return nil, err
	}
	return backupOf(b, prefix, v, file), nil
}

func backupOf(b Bucket, prefix string, v *Version, file object.Info) *Backup {
	v.committed = map[int64]int64{}
	for _, s := range v.Snapshots {
		v.committed[s.ID] = s.AtMilli
	}

	v.Snapshots, v.File = []iceberg.Snapshot{*v.Current()}, nil
	return &Backup{bucket: b, prefix: prefix, v: v, listed: file}
}

// Followed is the checkpoint of the last restore that the table has followed, or 0.
func (b *Backup) Followed() uint64 { return b.v.Restore }

// Recorded is Backup for a table that is known to have had a version. An older one counts as damage.
func (b Bucket) Recorded(ctx context.Context, prefix string, version int64) (*Backup, error) {
	backup, err := b.Backup(ctx, prefix, 0)
	if err == nil && version > 0 && (backup == nil || backup.Version() < version) {
		return nil, cmp.Or(checkListing(ctx, b, prefix, version), damaged(prefix+metadataName(version), object.ErrNotFound))
	}
	return backup, err
}

// BackupAt returns one version of a table, or nil if the store no longer has it.
func (b Bucket) BackupAt(ctx context.Context, prefix string, version int64) (*Backup, error) {
	file, err := b.Store.Head(ctx, prefix+metadataName(version))

	var v *Version
	if err == nil {
		v, err = b.loadVersion(ctx, prefix, version, file.Size)
	}

	switch {
	case errors.Is(err, object.ErrNotFound):
		return nil, nil
	case isTorn(err):
		return nil, damaged(prefix+metadataName(version), err)
	case err != nil || v.Current() == nil:
		return nil, err
	}
	return backupOf(b, prefix, v, file), nil
}

// VersionAt returns the number of a table's newest version at a time, in Unix milliseconds, or 0. The store may no longer have it.
func (b Bucket) VersionAt(ctx context.Context, prefix string, unixMilli int64) (int64, error) {
	all, err := b.backups(ctx, prefix)
	if err != nil || len(all.files) == 0 {
		return 0, err
	}

	later, err := all.firstNeeded(ctx, unixMilli)
	if err != nil {
		return 0, err
	}
	if later < len(all.files) {
		return all.number(all.files[later]) - 1, nil
	}
	return all.number(all.files[later-1]), nil
}

// DropDamagedVersion deletes a table's newest metadata file if that is damaged, so that another can take its place.
func (b Bucket) DropDamagedVersion(ctx context.Context, prefix string) error {
	number, file, err := b.newest(ctx, prefix)
	if err != nil || number == 0 {
		return err
	}
	if _, err := b.loadVersion(ctx, prefix, number, file.Size); !Damaged(err) {
		return err
	}

	failed, err := b.Store.Delete(ctx, []string{file.Key})
	return errors.Join(err, failed[file.Key])
}

// Version is the number of its metadata file.
func (b *Backup) Version() int64 { return b.v.Version }

// Prefix begins the keys of its objects.
func (b *Backup) Prefix() string { return b.prefix }

// MetadataKey is that of its metadata file.
func (b *Backup) MetadataKey() string { return b.prefix + metadataName(b.v.Version) }

// ListKey is that of the snapshot's manifest list.
func (b *Backup) ListKey() string { return b.prefix + b.v.Current().List() }

// CheckList fails unless body is the snapshot's whole manifest list.
func (b *Backup) CheckList(body []byte) error {
	return cmp.Or(iceberg.CheckList(body), checkListName(b.ListKey(), body))
}

// Each calls fn with the manifests, their files and the recent deletions, but for those that an earlier backup has. That may be nil.
func (b *Backup) Each(ctx context.Context, earlier *Backup, fn func(iceberg.Object) error) error {
	var copied int64
	if b.Continues(earlier) {
		copied = earlier.v.Current().ID
	}
	if err := b.bucket.eachObjectAfter(ctx, b.prefix, b.v.Current(), copied, fn); err != nil || !b.v.RowKeys {
		return err
	}
	return b.bucket.eachDeletedKeys(ctx, b.prefix, b.v.Current(), copied, fn)
}

// DeletedKeys returns the objects with the version's recent deletions, as a store's manifest list names them.
func (b *Backup) DeletedKeys(ctx context.Context, store object.Store) ([]iceberg.Object, error) {
	if !b.v.RowKeys {
		return nil, nil
	}
	return Bucket{Store: store, Cluster: b.bucket.Cluster}.deletedKeysOf(ctx, b.prefix, b.v.Current())
}

// Continues tells that the objects up to an earlier backup's snapshot are that one's. After a restore a table has another
// UUID, and may have objects again that it had given up. After a loss it commits ids a second time.
func (b *Backup) Continues(earlier *Backup) bool {
	if earlier == nil {
		return false
	}

	last := earlier.v.Current()
	for id, at := range b.v.committed {
		if id <= last.ID && at > last.AtMilli {
			return false
		}
	}
	return earlier.v.UUID == b.v.UUID
}

// HiddenIn tells that a store has a higher version of a former table of the topic, which a restore would take instead.
func (b *Backup) HiddenIn(ctx context.Context, store object.Store) (bool, error) {
	higher, err := Bucket{Store: store, Cluster: b.bucket.Cluster}.Backup(ctx, b.prefix, b.v.Version)
	if Damaged(err) { // A restore names that.
		return false, nil
	}
	return higher != nil && higher.v.UUID != b.v.UUID, err
}

// DiffersIn tells that a store has another snapshot under the version's number. A damaged file has none.
func (b *Backup) DiffersIn(ctx context.Context, store object.Store) (bool, error) {
	file, err := store.Head(ctx, b.MetadataKey())

	var there *Version
	if err == nil {
		there, err = Bucket{Store: store, Cluster: b.bucket.Cluster}.loadVersion(ctx, b.prefix, b.v.Version, file.Size)
	}

	switch {
	case Damaged(err), isTorn(err):
		return false, nil
	case err != nil:
		return false, err
	}
	return there.Current() == nil || there.Current().List() != b.v.Current().List(), nil
}

// Kept tells whether the table still has the snapshot, and so must have its objects.
func (b *Backup) Kept(ctx context.Context) (bool, error) {
	now, err := b.bucket.load(ctx, b.prefix)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(now.Snapshots, func(s iceberg.Snapshot) bool { return s.ID == b.v.Current().ID }), nil
}

// Commit has put write the metadata file, which must be created only, and then the hint at the newest version.
func (b *Backup) Commit(put func(key string, body []byte, createOnly bool) error) error {
	file, err := b.v.Encode()
	if err != nil {
		return err
	}

	if err := put(b.MetadataKey(), file, true); err != nil || b.superseded {
		return err
	}
	return put(b.prefix+hintName, fmt.Append(nil, b.v.Version), false)
}

// Damaged tells an error that says that an object of a table is missing, or is not what was written.
func Damaged(err error) bool {
	_, isDamage := errors.AsType[*damage](err)
	return isDamage
}

// eachTable calls fn with the prefix of each table in the store, its topic's id, and its first object.
func (b Bucket) eachTable(ctx context.Context, fn func(prefix string, id metadata.TopicID, first object.Info) error) error {
	// A store sends so many keys for one request. They may be of a hundred small tables, or a part of one large one.
	const pageKeys = 1000

	for after := ""; ; {
		var page []object.Info
		err := b.Store.List(ctx, b.root(), after, func(i object.Info) bool {
			page = append(page, i)
			return len(page) < pageKeys
		})
		if err != nil || len(page) == 0 {
			return err
		}

		for _, first := range page {
			if first.Key <= after {
				continue
			}
			after = first.Key

			prefix, id, ours := b.tableOf(first.Key)
			if !ours {
				continue
			}

			// No name sorts after "~", so the next key that counts is of the next table.
			after = max(after, prefix+"~")
			if err := fn(prefix, id, first); err != nil {
				return err
			}
		}
	}
}

// tableOf finds the table of a key, which goes on with <topic>/<topic id>/<name>.
func (b Bucket) tableOf(key string) (prefix string, _ metadata.TopicID, ours bool) {
	parts := strings.SplitN(strings.TrimPrefix(key, b.root()), "/", 3)
	id, err := hex.DecodeString(parts[min(1, len(parts)-1)])
	if len(parts) < 3 || err != nil || len(id) != len(metadata.TopicID{}) {
		return "", metadata.TopicID{}, false
	}
	return strings.TrimSuffix(key, parts[2]), metadata.TopicID(id), true
}

// SweepBackups deletes what a restore to a time, in Unix milliseconds, or to a later one does not need.
// wanted are the prefixes of the tables that there were at that time, or are now.
func (b Bucket) SweepBackups(ctx context.Context, since int64, wanted []string) error {
	return b.eachTable(ctx, func(prefix string, _ metadata.TopicID, _ object.Info) error {
		return b.SweepBackup(ctx, prefix, since, slices.Contains(wanted, prefix))
	})
}

// SweepBackup is SweepBackups for one table.
func (b Bucket) SweepBackup(ctx context.Context, prefix string, since int64, wanted bool) error {
	versions, err := b.backups(ctx, prefix)
	if err != nil {
		return err
	}

	for {
		err := versions.expire(ctx, since, wanted)
		if !versions.passOver(err) {
			return err
		}
	}
}

// Prefixes lists those of all tables in the store.
func (b Bucket) Prefixes(ctx context.Context) (all []string, _ error) {
	err := b.eachTable(ctx, func(prefix string, _ metadata.TopicID, _ object.Info) error {
		all = append(all, prefix)
		return nil
	})
	return all, err
}

// backups are the metadata files of one table, the oldest first.
type backups struct {
	Bucket
	prefix string
	files  []object.Info
}

func (b Bucket) backups(ctx context.Context, prefix string) (*backups, error) {
	all := &backups{Bucket: b, prefix: prefix}
	err := b.Store.List(ctx, prefix+"metadata/v", "", func(i object.Info) bool {
		if all.number(i) > 0 {
			all.files = append(all.files, i)
		}
		return true
	})

	slices.SortFunc(all.files, func(x, y object.Info) int { return int(all.number(x) - all.number(y)) })
	return all, err
}

func (b *backups) number(file object.Info) int64 {
	return metadataVersion(strings.TrimPrefix(file.Key, b.prefix))
}

func (b *backups) at(ctx context.Context, position int) (*Version, error) {
	return b.loadVersion(ctx, b.prefix, b.number(b.files[position]), b.files[position].Size)
}

func (b *backups) expire(ctx context.Context, since int64, wanted bool) error {
	first, err := b.firstNeeded(ctx, since)
	if err != nil {
		return err
	}

	if first == len(b.files) && !wanted {
		_, err := b.deleteWhere(ctx, b.prefix, func(string) bool { return true })
		return err
	}
	return b.sweep(ctx, max(first-1, 0))
}

// passOver takes a damaged metadata file out of the list, unless it is the newest. It goes with the version before it.
func (b *backups) passOver(err error) bool {
	d, isDamage := errors.AsType[*damage](err)
	if !isDamage {
		return false
	}

	at := slices.IndexFunc(b.files, func(file object.Info) bool { return file.Key == d.key })
	if at < 0 || at == len(b.files)-1 {
		return false
	}

	b.files = slices.Delete(b.files, at, at+1)
	return true
}

// firstNeeded returns the position of the first version that was committed after a time.
func (b *backups) firstNeeded(ctx context.Context, since int64) (int, error) {
	low, high := 0, len(b.files)
	for low < high {
		middle := (low + high) / 2
		v, err := b.at(ctx, middle)
		if err != nil {
			return 0, err
		}

		if v.UpdatedMilli > since {
			high = middle
		} else {
			low = middle + 1
		}
	}
	return low, nil
}

// sweep deletes the versions before a position, and what only they refer to.
func (b *backups) sweep(ctx context.Context, from int) error {
	if from == 0 {
		return nil
	}

	oldest, err := b.at(ctx, from)
	if err != nil {
		return err
	}
	newest, err := b.at(ctx, len(b.files)-1)
	if err != nil {
		return err
	}

	live := map[string]bool{}
	if err := b.markLive(ctx, b.prefix, oldest.Current(), live); err != nil {
		return err
	}

	// A table that has gone on after a loss uses the ids of snapshots again, under the same UUID.
	if newest.Version != oldest.Version {
		if err := b.markLive(ctx, b.prefix, newest.Current(), live); err != nil {
			return err
		}
	}
	if err := b.markRestarts(ctx, from, len(b.files)-1, oldest, newest, live); err != nil {
		return err
	}

	// The metadata files go first, so that each one that is left is whole.
	if _, err := b.deleteWhere(ctx, b.prefix, func(name string) bool {
		n := metadataVersion(name)
		return n > 0 && n < oldest.Version
	}); err != nil {
		return err
	}

	_, err = b.deleteWhere(ctx, b.prefix, func(name string) bool {
		n := writtenFor(name)
		return n > 0 && n <= oldest.Current().ID && !live[name]
	})
	return err
}

// markRestarts marks the objects of each version between two positions that has another UUID than the one before.
func (b *backups) markRestarts(ctx context.Context, from, to int, first, last *Version, live map[string]bool) error {
	if first.UUID == last.UUID {
		return nil
	}
	if to == from+1 {
		return b.markLive(ctx, b.prefix, last.Current(), live)
	}

	half := (from + to) / 2
	middle, err := b.at(ctx, half)
	if err != nil {
		return err
	}
	if err := b.markRestarts(ctx, from, half, first, middle, live); err != nil {
		return err
	}
	return b.markRestarts(ctx, half, to, middle, last, live)
}
