package upkeep

import (
	"bytes"
	"context"
	"fmt"

	"thermocline/ingest/archive"
	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
)

// checkMarker adds the store's marker to the damage of the first shard if it is missing or unreadable.
// Brokers that run go on without it, so its loss would show only when one starts.
func (u *Upkeep) checkMarker(ctx context.Context, id metadata.ShardID, found *tiering.ScrubReport) error {
	c, newest := u.o.View.Cluster(), u.o.View.Cuts().Newest
	if len(c.Shards) == 0 || c.Shards[0].ID != id || newest == 0 {
		return nil
	}

	_, why := marker.Read(ctx, u.o.Store)
	if !marker.Unreadable(why) {
		return why
	}

	cut, err := archive.ReadCut(ctx, u.o.Store, c.Info.ID, newest)
	if err != nil {
		return fmt.Errorf("%s is missing or damaged, and so is the checkpoint that says what it had: %w", format.MarkerKey, err)
	}
	mark, err := metadata.CutStoreMark(archive.Rows(cut))
	if err != nil || mark == "" { // a store in memory has none
		return err
	}

	line := bytes.TrimSpace(format.Marker{Cluster: c.Info.ID, ID: mark}.Encode())
	found.Damaged++
	found.Damage = append(found.Damage, tiering.Damage{
		Object:  format.MarkerKey,
		Problem: fmt.Sprintf("missing or damaged, and a broker that starts without it uploads nothing: put it back as this one line, %s", line),
	})
	return nil
}
