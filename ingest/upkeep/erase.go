package upkeep

import (
	"context"
	"fmt"
	"slices"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/replica"
	"thermocline/ingest/upkeep/erasure"
	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/format"
)

// Erase sees to it that removed records leave the store in time, while their shard is led here.
func (u *Upkeep) Erase(ctx context.Context, r *replica.Replica, _ uint64) {
	if !u.o.Ready(ctx) {
		return
	}

	e := erasure.New(erasure.Options{
		Cluster:  u.o.View.Cluster().Info.ID,
		ID:       uint32(r.ID),
		Shard:    erased{r: r, sealer: u.o.Sealer},
		Store:    u.o.Store,
		Deadline: u.configuredDeadline(),
		Held:     u.held(),
		Cached:   u.cached,
		Promoted: u.promoted(r.ID),
		Logger:   r.Log,
		Now:      u.calendar.now,
		// Uploads that were cut off may hold the same records.
		Purging: func() { u.scrubbed(r.ID).hasten() },
	})

	u.erasers.Store(r.ID, e)
	defer u.erasers.CompareAndDelete(r.ID, e)
	e.Run(ctx)
}

// promoted is when the store was last a copy, or the zero time. A shard that was added later had nothing in it.
func (u *Upkeep) promoted(id metadata.ShardID) time.Time {
	if restored := u.o.View.Cluster().Info.Restored; int(id) <= restored.Shards {
		return restored.Promoted.At
	}
	return time.Time{}
}

// awaitsScrub tells that a shard's part of the store may still have what a copier has kept there.
func (u *Upkeep) awaitsScrub(id metadata.ShardID) bool {
	e, ok := u.eraser(id)
	return ok && e.AwaitsScrub()
}

// noteScrubbed ends that wait if a scrub has left no orphan. Beside damage it may not know of all.
func (u *Upkeep) noteScrubbed(ctx context.Context, r *replica.Replica, found *tiering.ScrubReport) {
	e, ok := u.eraser(r.ID)
	if !ok || found.Damaged > 0 || found.Orphans > found.Removed+found.Diverged {
		return
	}

	if err := e.Scrubbed(ctx); err != nil {
		r.Log.Warn("recording that nothing is left of what the copier had kept failed; will retry", "error", err)
	}
}

func (u *Upkeep) configuredDeadline() time.Duration {
	return u.o.Settings.Values().Millis("tiering.erasure.deadline.ms")
}

// collectorLag is more than the collector needs to notice garbage that is due, and to have a snapshot stored.
const collectorLag = 30 * time.Second

// held is how long garbage stays: for readers and restores, and until a newer checkpoint does without it.
// Old checkpoints are a sixteenth of their age apart, and each stands for the time until the next.
// Brokers' caches have it for a while longer.
func (u *Upkeep) held() time.Duration {
	return max(u.o.DeleteDelay, u.o.Window+u.o.Window/16) + u.o.Settings.Values().Millis("restore.age.ms") + collectorLag + u.cached()
}

// cached is how long the cache on the disk of any broker or reader may keep a segment that the store has deleted.
func (u *Upkeep) cached() (longest time.Duration) {
	cluster := u.o.View.Cluster()
	for _, b := range slices.Concat(cluster.Brokers, cluster.Readers) {
		longest = max(longest, b.CacheLease)
	}
	return longest
}

// ErasureDeadline is the time within which removed records leave the store.
func (u *Upkeep) ErasureDeadline() time.Duration {
	return erasure.Deadline(u.configuredDeadline(), u.held())
}

// ErasureAgeLimit is the ErasureAge beyond which erasure is late. While a promoted cluster keeps the copy's
// past, that is as much later as it was in the copy.
func (u *Upkeep) ErasureAgeLimit() time.Duration {
	deadline := u.ErasureDeadline()
	promoted := u.o.View.Cluster().Info.Restored.Promoted
	if time.Now().Before(promoted.KeptUntil().Add(deadline)) {
		return deadline + promoted.Keep
	}
	return deadline
}

// ErasureAge is for how long the oldest removed record of a shard that is led here has waited to leave the store.
// A table counts for the shard of its topic's first partition.
func (u *Upkeep) ErasureAge(id metadata.ShardID) time.Duration {
	age := u.Tables.ErasureAge(id)
	if e, ok := u.eraser(id); ok {
		age = max(age, e.Age())
	}
	return age
}

func (u *Upkeep) eraser(id metadata.ShardID) (*erasure.Eraser, bool) {
	stored, _ := u.erasers.Load(id)
	e, ok := stored.(*erasure.Eraser)
	return e, ok
}

// reclaim purges a shard now.
func (u *Upkeep) reclaim(ctx context.Context, id metadata.ShardID) error {
	e, ok := u.eraser(id)
	if !ok {
		return fmt.Errorf("shard %d has changed its leader, or cannot use the store yet; try again: %w", id, tiering.ErrNotLeader)
	}

	if err := e.Reclaim(ctx); err != nil || u.Tables == nil {
		return err
	}
	return u.Tables.Reclaim(ctx, id)
}

// erased is a shard as erasure sees it.
type erased struct {
	r      *replica.Replica
	sealer func(metadata.ShardID) (*tiering.Sealer, bool)
}

// Removals implements erasure.Shard.
func (e erased) Removals() uint64 { return partition.Removals(e.r.State()) }

// Purge implements erasure.Shard.
func (e erased) Purge(ctx context.Context, after format.SegmentID) (format.SegmentID, bool, error) {
	s, ok := e.sealer(e.r.ID)
	if !ok {
		return after, false, fmt.Errorf("upkeep: shard %d: %w", e.r.ID, tiering.ErrNotLeader)
	}
	return s.Purge(ctx, after)
}

// Garbage implements erasure.Shard.
func (e erased) Garbage() (first, last uint64) {
	if list := e.r.State().Garbage(); len(list) > 0 {
		return list[0].Index, list[len(list)-1].Index
	}
	return 0, 0
}
