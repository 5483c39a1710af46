package storecopy

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"thermocline/ingest/archive"
	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/iceberg"
	"thermocline/tiering/object"
)

// This file copies the tables that outlive their topics' records. A restore writes the others again.

// outlivingTables returns the prefixes of those in a checkpoint.
func outlivingTables(cut *format.Cut) ([]string, error) {
	topics, err := metadata.CutTopics(archive.Rows(cut))
	return tables.Bucket{Cluster: cut.Cluster}.Outliving(topics), err
}

// readTables notes the tables' newest versions. After the checkpoint was read, they have all that lies below
// its log starts. Before the segments are listed, they have nothing beyond those.
func readTables(ctx context.Context, r *round) error {
	if len(r.fresh) == 0 {
		return nil
	}
	defer r.countForTables(time.Now())

	source := tables.Bucket{Store: r.o.From, Cluster: r.cluster}
	found := make([]*tables.Backup, len(r.newest().tables))

	// The round begins again if the source writes a checkpoint meanwhile.
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(r.o.Parallel)
	for i, prefix := range r.newest().tables {
		g.Go(func() (err error) {
			found[i], err = tables.BackupFrom(ctx, source, prefix, recordedVersion(r, prefix), r.copiedTables[prefix])
			if tables.Damaged(err) {
				if refusal := checkNotContinued(ctx, r, prefix); refusal != nil {
					return refusal
				}
			}
			return r.accept(r.tableError(prefix, err))
		})
	}

	err := g.Wait()
	r.tables = slices.DeleteFunc(found, func(b *tables.Backup) bool { return b == nil })
	return err
}

func (r *round) countForTables(began time.Time) { r.tablesTook += time.Since(began) }

// warnOfSlowTables tells that the copy lags more than it is meant to. No segment is copied while the tables are.
func warnOfSlowTables(r *round) {
	const slow = 10 * time.Second
	if !r.isRepeated || r.tablesTook < slow || time.Since(r.warnedOfTables) < sayAgain {
		return
	}

	r.warnedOfTables = time.Now()
	r.o.Say("WARNING: new records have waited %v for the tables of a checkpoint, so a failover can lose that much more. "+
		"If that lasts, raise --parallel, and --bandwidth if that is set", r.tablesTook.Round(time.Second))
}

// checkNotContinued refuses a table that has gone on after a loss, below the copy's version. Say the copy has version 40,
// and the source has lost all files and committed 1 to 3 anew. A restore from the copy would take 40, and lack the new rows.
func checkNotContinued(ctx context.Context, r *round, prefix string) error {
	now, err := tables.Bucket{Store: r.o.From, Cluster: r.cluster}.Backup(ctx, prefix, 0)
	if err != nil && !tables.Damaged(err) {
		return r.transfer.sourceError(prefix, err)
	}
	if now == nil || now.Version() >= recordedVersion(r, prefix) {
		return nil
	}

	return fmt.Errorf("the table in %s has gone on without version %d, which the copy has, and is at version %d, so their histories differ. "+
		"Keep this copy for the lost rows, and begin another in an empty place: %w", prefix, recordedVersion(r, prefix), now.Version(), ErrRefused)
}

// recordedVersion is the one that the copy has of a table, from the same life of the cluster, or 0.
func recordedVersion(r *round, prefix string) int64 {
	if r.last == nil || r.last.Owner != r.newest().Owner {
		return 0
	}
	return r.last.Tables[prefix]
}

func (c *Copier) tableError(prefix string, err error) error {
	if tables.Damaged(err) {
		return &lossError{prefix, err}
	}
	return c.transfer.sourceError(prefix, err)
}

// copyTables copies what readTables has noted.
func copyTables(ctx context.Context, r *round) error {
	if len(r.fresh) == 0 {
		return nil
	}
	defer r.countForTables(time.Now())
	r.transfer.empty = false

	copied := map[string]*tables.Backup{}
	for _, prefix := range r.newest().tables {
		copied[prefix] = r.copiedTables[prefix]
	}

	var mu sync.Mutex
	g, within := errgroup.WithContext(ctx)
	g.SetLimit(r.o.Parallel)
	for _, backup := range r.tables {
		g.Go(func() error {
			if err := r.copyEarlierVersions(within, backup); err != nil {
				return err
			}

			err := putTable(within, r.Copier, backup, r.copiedTables[backup.Prefix()], r.guard)
			if errors.Is(err, ErrLoss) {
				return explainTable(within, r, backup, err)
			}

			mu.Lock()
			defer mu.Unlock()
			copied[backup.Prefix()] = backup
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}

	r.copiedTables, r.next.Tables = copied, map[string]int64{}
	for prefix, backup := range copied {
		if backup != nil {
			r.next.Tables[prefix] = backup.Version()
		} else if version := recordedVersion(r, prefix); version > 0 {
			r.next.Tables[prefix] = version
		}
	}
	return r.recordDeletedKeys(ctx)
}

// copyRestoreNotes copies what a restore of the source has left for its tables. A table may not have followed
// that yet when the copy is promoted, and must then know which of its rows still count.
func (r *round) copyRestoreNotes(ctx context.Context) error {
	if len(r.fresh) == 0 || r.newest().restored.Cut == 0 || r.last != nil && r.last.Owner == r.next.Owner {
		return nil
	}
	if err := r.guard(ctx); err != nil {
		return err
	}

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(r.o.Parallel)
	for _, prefix := range r.newest().tables {
		g.Go(func() error {
			notes, err := tables.Bucket{Store: r.o.From, Cluster: r.cluster}.RestoreNotes(ctx, prefix, 0, r.newest().restored.Cut)
			if err != nil {
				return r.transfer.sourceError(prefix, err)
			}

			for _, note := range notes {
				err := r.transfer.copy(ctx, noteItem(note.Key))
				if hasVanished(err) { // A table deletes a note that it has followed.
					continue
				}
				if errors.Is(err, ErrLoss) {
					r.o.Say("%v. The copy does without it, and a drill tells whether that costs rows", err)
				} else if err != nil {
					return err
				}
			}
			return nil
		})
	}
	return g.Wait()
}

// putTable copies what an earlier backup lacks. It writes the metadata file last, if guard allows, so each version in the copy is whole.
func putTable(ctx context.Context, r *Copier, backup, earlier *tables.Backup, guard func(context.Context) error) error {
	if !backup.Continues(earlier) {
		if err := checkNotHidden(ctx, r, backup); err != nil {
			return err
		}
	}

	g, within := errgroup.WithContext(ctx)

	err := backup.Each(within, earlier, func(o iceberg.Object) error {
		r.transfer.expect(o.Size)
		r.tableFiles <- struct{}{}
		g.Go(func() error {
			defer func() { <-r.tableFiles }()
			return r.accept(r.transfer.ensure(within, tableItem(backup, o)))
		})
		return within.Err()
	})
	if err := cmp.Or(g.Wait(), r.tableError(backup.Prefix(), err)); err != nil {
		return err
	}
	if err := r.transfer.copy(ctx, listItem(backup)); err != nil {
		return err
	}

	if err := guard(ctx); err != nil {
		return err
	}
	return backup.Commit(func(key string, body []byte, createOnly bool) error {
		o := object.PutOptions{CRC32C: object.CRC32C(body), IfAbsent: createOnly}
		err := put(ctx, r.o.To, key, bytes.NewReader(body), o)
		if errors.Is(err, object.ErrExists) {
			if replace, err := replacesVersion(ctx, r, backup); !replace {
				return err
			}

			o.IfAbsent = false
			err = put(ctx, r.o.To, key, bytes.NewReader(body), o)
		}

		if err != nil {
			return fmt.Errorf("the destination %s: %w", r.o.To, err)
		}
		return nil
	})
}

// checkNotHidden refuses a table that has begun again at another site, below the copy's versions.
func checkNotHidden(ctx context.Context, c *Copier, backup *tables.Backup) error {
	hidden, err := backup.HiddenIn(ctx, c.o.To)
	if err != nil {
		return fmt.Errorf("the destination %s: %w", c.o.To, err)
	}
	if hidden {
		return fmt.Errorf("the copy has a higher version of a former table in %s than the source has of the present one, so their histories differ. "+
			"Keep this copy, and begin another in an empty place: %w", backup.Prefix(), ErrRefused)
	}
	return nil
}

// replacesVersion decides about a metadata file that the copy has already. Mostly an earlier run has written the same.
func replacesVersion(ctx context.Context, c *Copier, backup *tables.Backup) (bool, error) {
	differs, err := backup.DiffersIn(ctx, c.o.To)
	if err != nil {
		return false, fmt.Errorf("the destination %s: %w", c.o.To, err)
	}
	if !differs {
		return false, nil
	}

	reused := errors.New("the table has gone on without it, and has given its number to another. `thermocline table export` saves the copy's rows")
	err = c.accept(&lossError{backup.MetadataKey(), reused})
	return err == nil, err
}

func listItem(backup *tables.Backup) item {
	return item{key: backup.ListKey(), size: unknownSize, check: checkBytes(backup.CheckList)}
}

func noteItem(key string) item {
	return item{key: key, size: unknownSize, check: checkBytes(tables.CheckRestoreNote)}
}

func tableItem(backup *tables.Backup, o iceberg.Object) item {
	return item{key: backup.Prefix() + o.Name, size: o.Size, crc: o.CRC32C, hasCRC: true}
}

// explainTable tells a snapshot that has expired meanwhile from one that has lost an object.
func explainTable(ctx context.Context, r *round, backup *tables.Backup, loss error) error {
	kept, err := backup.Kept(ctx)
	switch {
	case err != nil && !tables.Damaged(err):
		return fmt.Errorf("the source %s: %w", r.o.From, err)
	case err == nil && !kept:
		return errExpired
	case r.o.AcceptLoss:
		return r.accept(loss)
	}
	return loss
}

// sweepTables deletes the versions and the tables that no kept checkpoint needs. It goes through the tables that are left, until it is to pause.
func (c *Copier) sweepTables(ctx context.Context, kept []*format.Cut, pauses func() bool) error {
	if len(c.sweeper.tables) == 0 {
		return nil
	}

	var wanted []string
	for _, head := range slices.Compact([]*format.Cut{kept[0], kept[len(kept)-1]}) {
		cut, err := archive.ReadCut(ctx, c.o.To, c.cluster, head.Number)
		if err != nil {
			return err
		}
		prefixes, err := outlivingTables(cut)
		if err != nil {
			return err
		}
		wanted = append(wanted, prefixes...)
	}

	copied := tables.Bucket{Store: guarded{c.o.To, c}, Cluster: c.cluster}
	since := min(kept[0].UnixMilli, kept[len(kept)-1].UnixMilli-c.recentMilli())

	g, within := errgroup.WithContext(ctx)
	g.SetLimit(c.o.Parallel)
	for len(c.sweeper.tables) > 0 && within.Err() == nil {
		prefix := c.sweeper.tables[0]
		c.sweeper.tables = c.sweeper.tables[1:]
		g.Go(func() error { return copied.SweepBackup(within, prefix, since, slices.Contains(wanted, prefix)) })

		if pauses() {
			break
		}
	}
	return cmp.Or(g.Wait(), ctx.Err())
}

// guarded is the copy, in which nothing is deleted once it has become a cluster's store.
type guarded struct {
	object.Store
	copier *Copier
}

// Delete implements object.Store.
func (g guarded) Delete(ctx context.Context, keys []string) (map[string]error, error) {
	return nil, g.copier.removeOwn(ctx, keys)
}
