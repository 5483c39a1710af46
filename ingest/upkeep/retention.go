package upkeep

import (
	"context"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/replica"
	"thermocline/ingest/retention"
	"thermocline/metadata"
	"thermocline/wal/shard"
)

// Retain moves the log starts of a shard that is led here until ctx ends: what
// retention.ms and retention.bytes of the topics no longer keep.
func (u *Upkeep) Retain(ctx context.Context, r *replica.Replica, _ uint64) {
	if !u.o.Ready(ctx) {
		return
	}
	changes := u.o.View.Subscribe()
	defer changes.Close()
	retention.Run(ctx, retention.Options{
		Shard: retained{r.State(), r}, Store: u.o.Reader, Limits: u.keepsUnlessClosed, Reached: u.Tables.Reached,
		Every:   func() time.Duration { return u.o.Settings.Values().Millis("log.retention.check.interval.ms") },
		Changed: changes.C, Stats: &u.Stats.Retention, Logger: r.Log, Now: u.calendar.now,
	})
}

// Now is the time by which records are too old: this machine's, unless that is ahead of the store's.
func (u *Upkeep) Now() time.Time { return u.calendar.now() }

// Limits returns a topic's retention, or false if nothing is removed by age or size.
func (u *Upkeep) Limits(id metadata.TopicID) (retention.Limits, bool) { return u.keeps(id) }

// keeps tells how long a topic's records are kept; false if it keeps everything, or is
// not known.
func (u *Upkeep) keeps(id metadata.TopicID) (retention.Limits, bool) {
	t, known := u.topic(id)
	return retention.Limits{Age: t.RetentionMs, Bytes: t.RetentionBytes, Ahead: t.TimestampAfterMax, MirrorEnded: t.MirrorEndedMs}, known && t.Deletes
}

// keepsUnlessClosed is for the first seconds of a term. After those, a replaced site's shards refuse retention themselves.
func (u *Upkeep) keepsUnlessClosed(id metadata.TopicID) (retention.Limits, bool) {
	if u.closed() {
		return retention.Limits{}, false
	}
	return u.keeps(id)
}

// retained is a shard as retention sees it.
type retained struct {
	*partition.Set
	r *replica.Replica
}

// MoveLogStarts implements retention.Shard.
func (r retained) MoveLogStarts(ctx context.Context, starts []partition.LogStart) error {
	_, err := r.r.Do(ctx, shard.ClassSystem, &partition.MoveLogStarts{Starts: starts, Owned: true})
	return err
}
