package tables

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/google/uuid"

	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/iceberg"
)

var errStaleSettings = errors.New("the table was written with newer settings than this broker knows of")

// open begins the next version of a topic's table. It first commits what a restore, an upgrade or new settings call for.
func (w *writer) open(ctx context.Context, t *metadata.Topic) (*change, error) {
	v, err := loadExpected(ctx, w.Bucket, t)
	if err != nil {
		return nil, err
	}
	if v.Restore > w.restore {
		return nil, errTakenOver
	}

	c, err := w.resume(ctx, t, v)
	if err != nil {
		return nil, err
	}

	c.known = len(c.offsets.Next)
	if c.outdatedBytes() > 0 {
		c.erasure.Missed = c.table.Version // Version 0.2.0 did not note what compaction took first.
	}
	if !c.table.HasRecordColumns() {
		err = c.upgrade(ctx, t)
	}
	if err == nil {
		err = c.adoptFormat(ctx)
	}

	c.padOffsets(len(t.Shards))
	return c, err
}

// padOffsets gives the table offsets of its own, with those of the partitions that are new.
func (c *change) padOffsets(partitions int) {
	c.offsets.Start = padded(c.offsets.Start, partitions)
	c.offsets.Next = padded(c.offsets.Next, partitions)
	c.erasure.Cleaned = padded(c.erasure.Cleaned, len(c.offsets.Next))
}

// resume begins the version after v, with the rows that are still true.
func (w *writer) resume(ctx context.Context, t *metadata.Topic, v *Version) (*change, error) {
	config := settings.TableOf(t.Config)
	wanted := kindOf(config)
	restored := v.Restore < w.restore
	changed := v.kind != wanted || wanted.Outlives && v.RetentionMs != config.RetentionMs

	switch {
	case v.Current() == nil:
		return w.beginFirst(ctx, t, v)
	case restored && wanted.Outlives:
		if c, err := w.rollBack(ctx, t, v); c != nil || err != nil {
			return c, err
		}
	case !restored && v.Outlives && changed && t.Revision < v.TopicRevision:
		return nil, errStaleSettings // Following those would delete rows for good.
	}

	if v.Mode != wanted.Mode {
		c := w.beginEmpty(t, v)
		c.keepPast(restored && v.hasOwnRows())
		return c, c.commitRemoval(ctx, w.now().UnixMilli(), false)
	}

	moved := v.Location != Location(w.Bucket, t)
	c := w.beginFor(t, v)
	if restored {
		return c, c.restart(ctx, t, v.hasOwnRows())
	}

	var err error
	if c.list, err = w.manifests(ctx, c.prefix, v.Current()); err != nil {
		return nil, err
	}
	if moved {
		err = relocate(ctx, c)
	}
	if err == nil && wanted.Outlives && !v.Outlives {
		err = finishTrim(ctx, c, t)
	}
	if v.Outlives && !wanted.Outlives {
		c.offsets.Followed = w.now().UnixMilli()
	}
	if err == nil && (changed || v.Orphaned != 0) {
		c.offsets.kind, c.offsets.RetentionMs = wanted, config.RetentionMs
		c.offsets.TopicRevision, c.offsets.Orphaned = t.Revision, 0
		err = c.commit(ctx, iceberg.Replace)
	}
	return c, err
}

// finishTrim removes the rows below the log starts before a table stops following those. Nobody has noted which were deleted on purpose.
func finishTrim(ctx context.Context, c *change, t *metadata.Topic) error {
	bounds := c.w.log.Look(ctx, t, nil)
	if at := slices.Index(bounds, nil); at >= 0 {
		return fmt.Errorf("partition %d has no leader that responds", at)
	}

	start := c.w.starts(t, &c.offsets, &c.erasure, bounds[:min(len(bounds), len(c.offsets.Start))])
	for noticed := c.w.now(); !slices.Equal(c.offsets.Start, start); {
		if _, err := c.trim(ctx, start, noticed); err != nil {
			return err
		}
	}
	return nil
}

// beginFor is begin with a topic's settings.
func (w *writer) beginFor(t *metadata.Topic, v *Version) *change {
	c := w.begin(w.Prefix(t), v)
	c.config = settings.TableOf(t.Config)
	c.policy = c.erasure.policy(t)
	return c
}

// beginEmpty begins a new table as the version after v.
func (w *writer) beginEmpty(t *metadata.Topic, v *Version) *change {
	empty := &Version{Table: newTable(), offsets: w.noOffsets(t), erasure: erasure{ByDefault: true}}
	empty.Version = v.Version
	return w.beginFor(t, empty)
}

// noOffsets are those of a table without rows.
func (w *writer) noOffsets(t *metadata.Topic) offsets {
	config := settings.TableOf(t.Config)
	return offsets{Restore: w.restore, kind: kindOf(config), RetentionMs: config.RetentionMs, TopicRevision: t.Revision}
}

// padded returns a copy with zeros for the partitions that are new.
func padded(offsets []int64, partitions int) []int64 {
	return slices.Concat(offsets, make([]int64, max(0, partitions-len(offsets))))
}

// restart commits an empty table in the place of one from before a restore. It has another UUID and no ancestors,
// so that incremental readers stop instead of getting the whole topic again.
func (c *change) restart(ctx context.Context, t *metadata.Topic, hadOwnRows bool) error {
	c.table.UUID = uuid.NewString()
	c.table.Snapshots = nil
	c.offsets, c.source = c.w.noOffsets(t), nil
	delete(c.table.Properties, sourceProperty)
	c.erasure = erasure{ByDefault: c.erasure.ByDefault}
	c.keepPast(hadOwnRows)
	return c.commitRemoval(ctx, c.w.now().UnixMilli(), false)
}

// hasOwnRows tells that a version, or one that it keeps from before a restore, may have rows that the topic lacks.
func (v *Version) hasOwnRows() bool { return v.Outlives || v.erasure.RolledBack != 0 }

// keepPast lets the versions from before a restore stay, if they have such rows. Another restore may want those.
func (c *change) keepPast(hadOwnRows bool) {
	if hadOwnRows {
		c.erasure.RolledBack = c.table.Version
	}
}
