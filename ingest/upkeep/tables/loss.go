package tables

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"

	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/iceberg"
)

// CountLoss counts the rows that a change of a topic's settings, or a deletion, would take from its table as that is now.
func (t *Tables) CountLoss(ctx context.Context, topic *metadata.Topic, removal settings.TableRemoval) (settings.TableLoss, error) {
	// Clients ask for counts, so those take turns. They do not wait for a worker, whose round may be long.
	select {
	case t.counting <- struct{}{}:
		defer func() { <-t.counting }()
	case <-ctx.Done():
		return settings.TableLoss{}, ctx.Err()
	}
	return countLoss(ctx, &t.writer, topic, removal)
}

// lossCounter counts the rows of a table that lie before a time, or before an offset of their partition.
type lossCounter struct {
	bucket Bucket
	prefix string
	table  *iceberg.Table
	// cutoff is in microseconds since 1970.
	cutoff int64
	starts map[int32]int64
}

func countLoss(ctx context.Context, w *writer, t *metadata.Topic, removal settings.TableRemoval) (loss settings.TableLoss, _ error) {
	v, err := w.Load(ctx, t)
	if errors.Is(err, ErrNoTable) {
		return loss, nil
	}
	if err != nil {
		return loss, err
	}

	_, loss.TableRows, _ = v.Totals()
	if removal.All {
		loss.Rows = loss.TableRows
		return loss, nil
	}

	c := lossCounter{bucket: w.Bucket, prefix: w.Prefix(t), table: v.Table, cutoff: math.MinInt64, starts: map[int32]int64{}}
	if removal.Expired {
		c.cutoff = w.expiry(removal.Next).cutoff
	}
	if removal.Trimmed != nil {
		maps.Copy(c.starts, removal.Trimmed.Before)
	}

	var bounds []*Bounds
	if removal.BelowLogStart || removal.BehindTombstones {
		bounds = w.log.Look(ctx, t, nil)
	}
	for p, b := range bounds {
		if b == nil {
			return loss, fmt.Errorf("partition %d has no leader that responds", p)
		}
		if removal.BelowLogStart {
			c.starts[int32(p)] = b.Stored.LogStart
		}
	}

	list, err := w.manifests(ctx, c.prefix, v.Current())
	if err != nil {
		return loss, err
	}
	for _, m := range list {
		if len(c.starts) == 0 && oldestTime(m) >= c.cutoff {
			continue
		}
		if err := c.addManifest(ctx, m, &loss); err != nil {
			return loss, err
		}
	}

	if removal.BehindTombstones {
		err = newErasureCounter(&c, v.erasure, removal, bounds).count(ctx, list, w.maxPassKeys, &loss)
	}
	return loss, err
}

func (c *lossCounter) addManifest(ctx context.Context, m iceberg.Manifest, loss *settings.TableLoss) error {
	files, err := c.bucket.files(ctx, c.prefix, m)
	if err != nil {
		return err
	}

	for _, f := range files {
		switch some, all := c.takes(f); {
		case all:
			loss.Rows += f.Rows - f.DeletedRows()
		case some:
			rows, err := c.scan(ctx, f)
			if err != nil {
				return fmt.Errorf("reading %s: %w", c.prefix+f.Name, err)
			}
			loss.Rows += rows
		}
	}
	return nil
}

// takes tells by a file's bounds whether some of its rows go, and whether all do.
func (c *lossCounter) takes(f iceberg.File) (some, all bool) {
	all = true
	for p, offsets := range f.Offsets {
		some = some || offsets[0] < c.starts[p]
		all = all && offsets[1] < c.starts[p]
	}

	oldest, newest := f.Times[0], f.Times[1]
	return some || oldest < c.cutoff, all || newest < c.cutoff && f.Untimed == 0
}

// scan counts the rows of a file that go, without those that are deleted already.
func (c *lossCounter) scan(ctx context.Context, f iceberg.File) (rows int64, _ error) {
	var deleted iceberg.Positions
	if f.Deletes != nil {
		content, err := c.bucket.readAll(ctx, c.prefix, f.Deletes.Object)
		if err != nil {
			return 0, err
		}
		if deleted, err = iceberg.ReadDeletes(bytes.NewReader(content), &f); err != nil {
			return 0, err
		}
	}

	err := iceberg.ScanTimes(c.open(ctx, f), f.Size, c.table.Schema(), func(r iceberg.RowKey) {
		if !deleted.Has(r.Position) && (r.Time < c.cutoff || r.Offset < c.starts[r.Partition]) {
			rows++
		}
	})
	return rows, err
}

func (c *lossCounter) open(ctx context.Context, f iceberg.File) *remoteFile {
	return &remoteFile{read: func(p []byte, at int64) (int, error) { return c.bucket.Store.GetRange(ctx, c.prefix+f.Name, at, p) }}
}
