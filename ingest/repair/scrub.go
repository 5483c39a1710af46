package repair

import (
	"context"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"thermocline/ingest/replica"
	"thermocline/metadata"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/sleep"
)

const (
	// ScrubPause is the time between two passes of a broker's Scrub. An entry lives twice
	// as long at most, unless the store is away: then the logs have the only copies.
	ScrubPause = 15 * time.Second
	// scrubPerSecond is a small part of a slow disk's throughput; a read counts as
	// scrubLeast bytes at least.
	scrubPerSecond = 8 << 20
	scrubLeast     = 16 << 10
	// scrubStep is read between two pauses. A pause after each small entry would wake the broker 500 times a second.
	scrubStep = 1 << 20
)

// Scrub reads all that the log still needs, and the snapshots, again and again with a
// pause between, until ctx ends: damage is to be found while others have a copy. An entry
// is read from the second pass on that meets it. Under load few live so long, and reading
// the others would only take the disk from producers.
func (r *Repairer) Scrub(ctx context.Context, pause time.Duration) {
	pace := rate.NewLimiter(scrubPerSecond, scrubPerSecond)
	met := map[metadata.ShardID]uint64{}
	for sleep.For(ctx, pause) {
		for _, at := range r.o.Replicas.All() {
			met[at.ID] = r.scrub(ctx, at, met[at.ID], pace)
		}
	}
}

// scrub reads a replica's snapshot, and its entries up to an index. It returns the index of
// the last entry that there was.
func (r *Repairer) scrub(ctx context.Context, at *replica.Replica, upTo uint64, pace *rate.Limiter) uint64 {
	status, err := at.Status(ctx)
	if err != nil {
		return 0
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
	read := 0
	for index, term := r.o.Log.EntryAfter(id, 0); index != 0 && index <= upTo; index, term = r.o.Log.EntryAfter(id, index) {
		_, _ = r.o.Log.ReadPayload(id, index, term, lend) // the log notes what is damaged
		read += max(len(buf), scrubLeast)
		if read < scrubStep {
			continue
		}

		if pace.WaitN(ctx, min(read, scrubPerSecond)) != nil {
			break
		}
		read = 0
	}

	_ = pace.WaitN(ctx, min(read, scrubStep)) // It fails only when ctx has ended.
	return status.LastIndex
}
