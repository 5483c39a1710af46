package replacement

import (
	"context"
	"slices"
	"sync"
	"time"

	"thermocline/ingest/replica"
	"thermocline/metadata"
)

// uploadWithin bounds the wait for a shard's tail to reach the store.
const uploadWithin = 10 * time.Second

// uploads has a shard's tail uploaded before one of its replicas moves. The new replica gets all that is not
// in the store, on links that producers need too.
type uploads struct {
	o       Options
	last    map[metadata.ShardID]upload
	running sync.WaitGroup
}

type upload struct {
	plan metadata.Replacement
	// ctx ends with it.
	ctx context.Context
}

// ended tells whether a shard's planned change may go on. The first call for a plan begins its upload.
func (u *uploads) ended(ctx context.Context, at *replica.Replica, row *metadata.Shard) bool {
	if u.o.UploadTail == nil || row.Replacing.Adds() || lacksAReplica(u.o.View.Cluster(), row) {
		return true
	}

	plan := *row.Replacing
	if last, begun := u.last[row.ID]; begun && last.plan == plan {
		return last.ctx.Err() != nil
	}

	ctx, cancel := context.WithTimeout(ctx, uploadWithin)
	if u.last == nil {
		u.last = map[metadata.ShardID]upload{}
	}
	u.last[row.ID] = upload{plan, ctx}

	u.running.Go(func() {
		defer cancel()

		// A former leader may have added the replica.
		status, err := at.Status(ctx)
		if err == nil && !slices.Contains(slices.Concat(status.Voters, status.Learners), uint64(plan.New.ID)) {
			u.o.UploadTail(ctx, at.ID)
		}
	})
	return false
}

// lacksAReplica tells a shard that must not wait, since a broker of it is down or has lost its log.
func lacksAReplica(c *metadata.Cluster, row *metadata.Shard) bool {
	return slices.ContainsFunc(row.Replicas, func(r metadata.Replica) bool {
		b := c.Broker(r.Broker)
		return b == nil || !b.Alive || b.Replica != r.ID
	})
}
