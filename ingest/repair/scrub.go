package repair

import (
	"context"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"thermocline/ingest/replica"
	"thermocline/wal"
	"thermocline/wal/shard"
)

const (
	// ScrubPause is the time between two passes of a broker's Scrub. An entry lives about
	// as long, unless the store is away: then the logs have the only copies.
	ScrubPause = 30 * time.Second
	// scrubPerSecond is a small part of a slow disk's throughput; a read counts as
	// scrubLeast bytes at least.
	scrubPerSecond = 8 << 20
	scrubLeast     = 16 << 10
)

// Scrub reads all that the log still needs, and the snapshots, again and again with a
// pause between, until ctx ends: damage is to be found while others have a copy.
func (r *Repairer) Scrub(ctx context.Context, pause time.Duration) {
	pace := rate.NewLimiter(scrubPerSecond, scrubPerSecond)
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		for _, at := range r.o.Replicas.All() {
			r.scrub(ctx, at, pace)
		}
	}
}

func (r *Repairer) scrub(ctx context.Context, at *replica.Replica, pace *rate.Limiter) {
	status, err := at.Status(ctx)
	if err != nil {
		return
	}
	if file := status.SnapshotFile; file != "" && !at.Stateless() {
		if _, _, err := shard.VerifySnapshot(r.o.FS, r.o.Dir, file); shard.Damaged(err) && at.Snapshots.Rewrite(ctx, file, err) {
			r.snapshots.Add(1)
		}
	}
	var buf []byte
	lend := func(n int) []byte {
		buf = slices.Grow(buf[:0], n)[:n]
		return buf
	}
	id := wal.ShardID(at.ID)
	for index, term := r.o.Log.EntryAfter(id, 0); index != 0 && index <= status.LastIndex; index, term = r.o.Log.EntryAfter(id, index) {
		_, _ = r.o.Log.ReadPayload(id, index, term, lend) // the log notes what is damaged
		if pace.WaitN(ctx, min(max(len(buf), scrubLeast), scrubPerSecond)) != nil {
			return
		}
	}
}
