package upkeep

import (
	"context"
	"fmt"

	"thermocline/ingest/compaction"
	"thermocline/ingest/partition"
	"thermocline/ingest/replica"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/wal/shard"
)

// Compact compacts the partitions of a shard that is led here until ctx ends.
func (u *Upkeep) Compact(ctx context.Context, r *replica.Replica, _ uint64) {
	if !u.o.Ready(ctx) {
		return
	}
	led := compacted{r.State(), r, u.o.Sealer}
	compaction.Run(ctx, compaction.Options{
		Shard: led, Seal: led.seal, Store: u.o.Reader, Turn: u.round, Stats: &u.Stats.Compaction, Logger: r.Log, Now: u.calendar.now,
		ID: r.ID, Others: others{&u.o, r}, Topic: u.topicUnlessClosed,
		Tables: compaction.Tables{Reached: u.Tables.Reached, Stored: u.o.Reader.Stored},
		Limits: func() compaction.Limits {
			v := u.o.Settings.Values()
			return compaction.Limits{Every: v.Millis("log.cleaner.backoff.ms"), Memory: v.Int("log.cleaner.dedupe.buffer.size"),
				BytesPerSecond: v.Float("log.cleaner.io.max.bytes.per.second")}
		},
	})
}

// topicUnlessClosed keeps compaction from a replaced site's tombstones: an export must have them.
func (u *Upkeep) topicUnlessClosed(id metadata.TopicID) (settings.Topic, bool) {
	if u.closed() {
		return settings.Topic{}, false
	}
	return u.topic(id)
}

// compacted is a shard as compaction sees it.
type compacted struct {
	*partition.Set
	r      *replica.Replica
	sealer func(metadata.ShardID) (*tiering.Sealer, bool)
}

// Lent implements compaction.Shard.
func (c compacted) Lent() []partition.Lent { return partition.MovesOf(c.r.State()).Lent() }

// MarkCleaned implements compaction.Shard.
func (c compacted) MarkCleaned(ctx context.Context, cleaned []partition.Cleaned) error {
	_, err := c.r.Do(ctx, shard.ClassSystem, &partition.MarkCleaned{Partitions: cleaned})
	return err
}

// Clean implements compaction.Shard.
func (c compacted) Clean(ctx context.Context, partitions map[format.PartitionRef]*tiering.Cleaning) error {
	s, ok := c.sealer(c.r.ID)
	if !ok {
		return fmt.Errorf("upkeep: shard %d: %w", c.r.ID, tiering.ErrNotLeader)
	}
	return s.Clean(ctx, partitions)
}

func (c compacted) seal(ctx context.Context) error {
	s, ok := c.sealer(c.r.ID)
	if !ok {
		return fmt.Errorf("upkeep: shard %d: %w", c.r.ID, tiering.ErrNotLeader)
	}
	return s.Roll(ctx)
}

// others are the other shards as the compaction of one sees them (compaction.Others).
type others struct {
	o *Options
	r *replica.Replica
}

func (s others) Owner(k partition.Key) metadata.ShardID {
	if t := s.o.View.TopicByID(k.Topic); t != nil {
		return t.Stored().ShardOf(k.Partition)
	}
	return 0
}

func (s others) Newest(id metadata.ShardID) uint64 {
	p, _ := s.o.View.SnapshotPointer(id)
	return p.Index
}

func (s others) State(ctx context.Context, id metadata.ShardID) (*partition.Set, error) {
	return s.o.Snapshot(ctx, id)
}

func (s others) Publish() { s.o.AskSnapshot(s.r.ID, s.r.State().Status().Index) }
