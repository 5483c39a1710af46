package replacement

import (
	"context"
	"slices"
	"time"

	"thermocline/ingest/replica"
	"thermocline/metadata"
)

// uploadWithin bounds the wait for a shard's tail to reach the store.
const uploadWithin = 10 * time.Second

// shortenCopy has the tail uploaded before a replica moves. The new one gets all that is not in the store,
// on links that producers need too. A replica that is lost is replaced without that wait.
func (r *Replacer) shortenCopy(ctx context.Context, at *replica.Replica, p *metadata.Replacement) {
	old := r.o.View.Cluster().Broker(p.Old.Broker)
	moves := old != nil && old.Alive && old.Replica == p.Old.ID
	if r.o.UploadTail == nil || !moves {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, uploadWithin)
	defer cancel()

	status, err := at.Status(ctx)
	joined := slices.Contains(slices.Concat(status.Voters, status.Learners), uint64(p.New.ID))
	if err == nil && !joined {
		r.o.UploadTail(ctx, at.ID)
	}
}
