package upkeep

import (
	"context"
	"errors"
	"fmt"
	"io"

	"thermocline/ingest/archive"
	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal"
)

// checkCheckpoint reads a shard's snapshot in the newest checkpoint, and adds it to the damage if it is not what was written.
// The first shard reports the checkpoint itself. Only a restore reads them otherwise. Missing ones are written again unasked.
func (u *Upkeep) checkCheckpoint(ctx context.Context, id metadata.ShardID, found *tiering.ScrubReport) error {
	c, newest := u.o.View.Cluster(), u.o.View.Cuts().Newest
	if len(c.Shards) == 0 || newest == 0 {
		return nil
	}

	cut, err := archive.ReadCut(ctx, u.o.Store, c.Info.ID, newest)
	if err != nil {
		if c.Shards[0].ID != id {
			found = &tiering.ScrubReport{}
		}
		return noteRewritable(found, format.CutKey(c.Info.ID, newest), err)
	}

	snapshot, named := cut.Snapshot(uint32(id))
	if !named {
		return nil
	}

	_, image, err := archive.OpenSnapshot(ctx, u.o.Store, c.Info.ID, snapshot.Object.Key())
	if err == nil {
		_, err = io.Copy(io.Discard, image)
	}
	return noteRewritable(found, format.ObjectKey(c.Info.ID, snapshot.Object.Key()), err)
}

// noteRewritable adds an object that the brokers can write again to a report, if it is damaged. It returns a failure of the store.
func noteRewritable(found *tiering.ScrubReport, name string, err error) error {
	if errors.Is(err, object.ErrNotFound) {
		return nil
	}
	if !errors.Is(err, object.ErrCorrupt) && !errors.Is(err, format.ErrCorrupt) && !errors.Is(err, wal.ErrCorrupt) {
		return err
	}

	found.Damaged++
	found.Damage = append(found.Damage, tiering.Damage{
		Object:  name,
		Problem: fmt.Sprintf("%v; a restore needs it: delete it, and the brokers write another within two minutes", err),
	})
	return nil
}
