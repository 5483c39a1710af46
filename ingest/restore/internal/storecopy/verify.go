package storecopy

import (
	"context"
	"errors"
	"fmt"

	"thermocline/ingest/upkeep/tables"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

// Verified is the result of Verify.
type Verified struct {
	Checkpoint uint64 `json:"checkpoint"`
	// Objects were read. Repaired of them were copied again, and Lost are intact in neither store.
	Objects  int64 `json:"objects"`
	Repaired int64 `json:"repaired"`
	Lost     int64 `json:"lost"`
}

// Verify reads the checkpoint, snapshots, directories, segments, schemas and tables of the copy's newest point, checks their
// checksums, and copies again what is missing or damaged. It may run beside another Copier.
func (c *Copier) Verify(ctx context.Context) (Verified, error) {
	var err error
	if c.cluster, _, err = marker.Cluster(ctx, c.o.To); err != nil {
		return Verified{}, fmt.Errorf("the destination %s: expected a copy: %w", c.o.To, err)
	}
	if err := c.checkFence(ctx); err != nil {
		return Verified{}, err
	}

	state, bad, err := readStates(ctx, c.o.To, c.cluster)
	if err == nil && state.Newest() == nil {
		err = errors.New("its first round has not ended")
	}
	if err != nil {
		return Verified{}, fmt.Errorf("the destination %s: expected a copy: %w", c.o.To, err)
	}

	a := newAudit(c.o, c.cluster)
	a.twins, a.repairs = true, true
	a.noTable = func(ctx context.Context, prefix string, damage error) error {
		return c.copyTableAgain(ctx, a, prefix, state.Newest().Tables[prefix], damage)
	}

	sameLife, err := c.hasLife(ctx, state.Newest().Owner)
	if err == nil && !sameLife {
		err = c.distrustSource(ctx, a)
	}
	if err != nil {
		return Verified{}, err
	}

	// The good one is left alone, so a copier's later state is never lost by this.
	if bad != "" {
		if err := WriteJSON(ctx, c.o.To, bad, state); err != nil {
			return Verified{}, fmt.Errorf("the destination %s: %w", c.o.To, err)
		}
	}
	if bad == StateKey(c.cluster) { // A copier of 0.3.0 writes no spare.
		a.noteRepaired(bad, errors.New("its spare is intact and later"))
	}

	err = a.take(ctx, state.Newest())
	return Verified{state.Newest().Checkpoint, a.objects, int64(len(a.found.Repaired)), int64(len(a.found.Lost))}, err
}

// copyTableAgain copies the source's table, if that has the recorded version or a later one. A restore allows for a later one.
func (c *Copier) copyTableAgain(ctx context.Context, a *audit, prefix string, recorded int64, damage error) error {
	backup, err := tables.Bucket{Store: c.o.From, Cluster: c.cluster}.Recorded(ctx, prefix, recorded)
	if err != nil || backup == nil {
		return errors.Join(err, damage)
	}

	if err := c.checkFence(ctx); err != nil {
		return err
	}
	if err := (tables.Bucket{Store: c.o.To, Cluster: c.cluster}).DropDamagedVersion(ctx, prefix); err != nil {
		return err
	}
	if err := putTable(ctx, c, backup, nil, c.checkFence); err != nil {
		return err
	}

	a.noteRepaired(prefix, errors.New("the table's newest version was missing or damaged"))
	return nil
}

// Inspect says what a copy lacks of a point, beside the segments in the directory and the files of tables. A drill reads those as a client does.
func Inspect(ctx context.Context, store object.Store, cluster string, point *Point) (problems []string, _ error) {
	a := newAudit(Options{To: store}, cluster)
	a.leftOut = []format.Folder{format.KindSegment.Folder(), format.FolderTables}

	err := a.take(ctx, point)
	return a.found.Lost, err
}
