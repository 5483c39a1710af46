package tables

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/iceberg"
	"thermocline/tiering/object"
)

// versionsKept metadata files stay for readers who have just read the hint.
const versionsKept = 10

// writtenFor returns the version in the name of a data file, a manifest or a manifest list, or 0.
func writtenFor(name string) int64 {
	number, _, _ := strings.Cut(path.Base(name), "-")
	version, _ := strconv.ParseInt(number, 10, 64)
	return version
}

// eachObject calls fn with the manifests of a snapshot and their files.
func (b Bucket) eachObject(ctx context.Context, prefix string, s *iceberg.Snapshot, fn func(iceberg.Object) error) error {
	return b.eachObjectAfter(ctx, prefix, s, 0, fn)
}

// eachObjectAfter leaves out those that were added up to a version.
func (b Bucket) eachObjectAfter(ctx context.Context, prefix string, s *iceberg.Snapshot, version int64, fn func(iceberg.Object) error) error {
	list, err := b.manifests(ctx, prefix, s)
	if err != nil {
		return err
	}

	for _, m := range list {
		if m.Version <= version {
			continue
		}
		if err := fn(m.Object); err != nil {
			return err
		}
		files, err := b.files(ctx, prefix, m)
		if err != nil {
			return err
		}

		for _, o := range objectsOf(m, files) {
			if o.Version <= version {
				continue
			}
			if err := fn(o); err != nil {
				return err
			}
		}
	}
	return nil
}

// objectsOf returns all that a manifest leads to.
func objectsOf(m iceberg.Manifest, files []iceberg.File) (all []iceberg.Object) {
	if m.Deletes != nil {
		all = append(all, m.Deletes.Object)
	}

	for _, f := range files {
		all = append(all, f.Object)
		if f.Deletes != nil {
			all = append(all, f.Deletes.Object)
		}
	}
	return all
}

// markLive adds the names of all objects of a snapshot.
func (b Bucket) markLive(ctx context.Context, prefix string, s *iceberg.Snapshot, live map[string]bool) error {
	live[s.List()] = true

	deleted, err := b.deletedKeysOf(ctx, prefix, s)
	if err != nil {
		return err
	}
	for _, o := range deleted {
		live[o.Name] = true
	}

	return b.eachObject(ctx, prefix, s, func(o iceberg.Object) error {
		live[o.Name] = true
		return nil
	})
}

// sweep deletes what no snapshot of v refers to and none ever will, and returns how many objects that were. Later
// snapshots have only objects of the oldest one and of their own versions, so only the oldest is read.
// v must come from load: one's own commit may have taken the number of a version that was deleted.
func (b Bucket) sweep(ctx context.Context, prefix string, v *Version) (removed int64, err error) {
	if v.Version == 0 {
		return 0, nil
	}

	// Objects that were written for versions up to settled are in the oldest snapshot, or in none.
	live := map[string]bool{}
	settled := v.Version
	oldestKept := v.Version
	if len(v.Snapshots) > 1 {
		// The second snapshot may have the objects of others that were thinned out before it.
		settled = v.Snapshots[0].ID
		if v.Snapshots[1].ParentID == settled {
			settled = v.Snapshots[1].ID - 1
		}
	}

	if m := mendingOf(v.Table); m != nil {
		settled = min(settled, m.Snapshot)
	}
	for _, o := range v.Deleted.Objects {
		live[o.Name] = true
	}

	if len(v.Snapshots) > 0 {
		live[hintName] = true
		oldestKept = v.Version - versionsKept + 1
		if err := b.markLive(ctx, prefix, &v.Snapshots[0], live); err != nil {
			return 0, err
		}
	}

	oldestSwept := max(1, v.erasure.RolledBack)
	ahead := map[string]bool{}
	removed, err = b.deleteWhere(ctx, prefix, func(name string) bool {
		if n := metadataVersion(name); n >= oldestSwept {
			return n < oldestKept
		}
		if restore, isNote := restoredCheckpoint(name); isNote {
			return restore <= v.Restore || v.Current() == nil
		}

		// Files that are ahead may have the only copy of some rows, so they stay as long as those from before the restore.
		n := writtenFor(name)
		if n > v.Version+1 && v.Restore != 0 && v.erasure.RolledBack == 0 {
			ahead[name] = true
		}
		return !live[name] && (name == hintName || n >= oldestSwept && n <= settled)
	})
	if err != nil || len(ahead) == 0 {
		return removed, err
	}

	leftovers, err := b.sweepAhead(ctx, prefix, v, ahead)
	return removed + leftovers, err
}

// sweepAhead deletes the files that a copier has left of a version which it has never finished. They may have erased rows.
//
// Say that the copy has version 3, and a file of version 23, when it is promoted. A quiet table may never come to 23.
// Its own writers make a file of version n only once n-1 exists, so one that is further ahead of the newest version is not theirs.
func (b Bucket) sweepAhead(ctx context.Context, prefix string, v *Version, ahead map[string]bool) (int64, error) {
	newest, _, err := b.newest(ctx, prefix)
	if err != nil {
		return 0, err
	}
	return b.deleteWhere(ctx, prefix, func(name string) bool { return ahead[name] && writtenFor(name) > max(newest, v.Version)+1 })
}

func (b Bucket) deleteWhere(ctx context.Context, prefix string, dead func(name string) bool) (removed int64, err error) {
	for after, more := "", true; more; {
		var keys []string
		more = false
		err := b.Store.List(ctx, prefix, after, func(i object.Info) bool {
			after = i.Key
			if dead(strings.TrimPrefix(i.Key, prefix)) {
				keys = append(keys, i.Key)
			}
			more = len(keys) == object.BatchKeysMax
			return !more
		})
		if err != nil || len(keys) == 0 {
			return removed, err
		}

		failed, err := b.Store.Delete(ctx, keys)
		if err = errors.Join(append(slices.Collect(maps.Values(failed)), err)...); err != nil {
			return removed, err
		}
		removed += int64(len(keys))
	}
	return removed, nil
}

// drop removes a table whose topic still exists. That is a commit like any other, so it is safe beside a broker
// that switches the table on again. The empty version stays, and needs nothing of the last one but its number.
func (w *writer) drop(ctx context.Context, prefix string) error {
	if err := forgetExistence(ctx, w.Bucket, prefix); err != nil {
		return err
	}

	version, _, err := w.newest(ctx, prefix)
	if err != nil || version == 0 {
		return err
	}

	v, err := w.load(ctx, prefix)
	if Damaged(err) || err == nil && v.Current() != nil {
		if err = w.commitEmpty(ctx, prefix, version); err == nil {
			v, err = w.load(ctx, prefix)
		}
	}

	if err == nil && v.Current() != nil {
		return errConflict
	}
	if err == nil {
		_, err = w.sweep(ctx, prefix, v)
	}
	return err
}

// commitEmpty creates an empty table as the version after the given one. In a full bucket it first makes room by
// deleting the table's files. If the table is switched on again before the commit succeeds, it is reported as damaged.
func (w *writer) commitEmpty(ctx context.Context, prefix string, after int64) error {
	commit := func() error {
		empty := &Version{Table: newTable()}
		empty.Version = after
		return w.begin(prefix, empty).commit(ctx, "")
	}

	if err := commit(); !errors.Is(err, object.ErrFull) {
		return err
	}

	written := func(name string) bool {
		version := writtenFor(name)
		return version > 0 && version <= after
	}
	if _, err := w.deleteWhere(ctx, prefix, written); err != nil {
		return err
	}
	return commit()
}

// scrub adds a table to a report: whether the current snapshot's objects are there, and what sweep deletes.
func (w *writer) scrub(ctx context.Context, t *metadata.Topic, dryRun, verify bool, report *tiering.ScrubReport) error {
	var last string // A manifest fails its check, and then fails to be read.
	note := func(err error) error {
		d, isDamage := errors.AsType[*damage](err)
		if !isDamage {
			return err
		}
		if d.key == last {
			return nil
		}

		advice := rebuildAdvice
		if strings.HasSuffix(d.key, deletedKeysSuffix) {
			advice = deletedKeysAdvice
		}

		last = d.key
		report.Damaged++
		if len(report.Damage) < object.BatchKeysMax {
			report.Damage = append(report.Damage, tiering.Damage{
				Object:  d.key,
				Problem: fmt.Sprintf("%v; %s", d.err, advice),
			})
		}
		return nil
	}

	v, err := loadExpected(ctx, w.Bucket, t)
	if err != nil || v.Current() == nil {
		return note(err)
	}

	prefix := w.Prefix(t)
	sizes, err := w.sizes(ctx, prefix)
	if err != nil {
		return err
	}
	for _, size := range sizes {
		report.Objects++
		report.Bytes += size
	}

	check := func(o iceberg.Object) error {
		if size := sizes[o.Name]; size != o.Size {
			return note(damaged(prefix+o.Name, fmt.Errorf("expected %d bytes, found %d", o.Size, size)))
		}
		if !verify {
			return nil
		}

		err := w.read(ctx, prefix, o, func(p []byte) error { return w.pace(ctx, len(p)) })
		if err == nil {
			report.Verified++
			report.VerifiedBytes += o.Size
		}
		return note(err)
	}

	// Rows are whole without these, so their loss does not hold up the sweep.
	for _, o := range v.Deleted.Objects {
		if err := check(o); err != nil {
			return err
		}
	}

	damagedBefore := report.Damaged
	if verify {
		if err := note(checkListSum(ctx, w.Bucket, prefix, v.Current())); err != nil {
			return err
		}
	}
	err = w.eachObject(ctx, prefix, v.Current(), check)

	// After a restore the table may yet go back to an older version.
	if err != nil || dryRun || w.isClosed() || report.Damaged > damagedBefore || v.Outlives && v.Restore != w.restore {
		return note(err)
	}

	removed, err := w.sweep(ctx, prefix, v)
	report.Orphans += removed
	report.Removed += removed
	return note(err)
}
