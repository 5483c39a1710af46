package retention

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// Limits are what a topic's config says about how long its records are kept.
type Limits struct {
	// Age is retention.ms and Bytes retention.bytes; -1: no limit.
	Age, Bytes int64
	// Ahead is message.timestamp.after.max.ms; -1: no limit.
	Ahead int64
	// MirrorEnded is when the topic was cut over, in Unix milliseconds, or 0. A batch without a usable timestamp
	// ages from its upload, but not from before this: its source may have kept it, and a group may have yet to read it.
	MirrorEnded int64
}

// none: nothing is ever deleted by age or size.
func (l Limits) none() bool { return l.Age < 0 && l.Bytes < 0 }

// Shard is a shard that is led here; partition.Set answers for its state.
type Shard interface {
	// Partitions appends the next partitions by number after the given one.
	Partitions(after format.PartitionRef, limit int, dst []partition.Bounds) []partition.Bounds
	View(partition.Key) (partition.View, bool)
	// MoveLogStarts proposes the moves as one entry and waits for its fate.
	MoveLogStarts(ctx context.Context, starts []partition.LogStart) error
}

// Store finds what is in the object store; index.Reader does.
type Store interface {
	EachExtent(ctx context.Context, p index.Partition, from int64, fn func(*index.Extent) bool) error
	EachBatch(ctx context.Context, x *index.Extent, fn func(batch.Batch) bool) error
	Stored(ctx context.Context, x *index.Extent) (unixMilli int64, err error)
}

// Options say how Run works.
type Options struct {
	Shard Shard
	Store Store
	// Limits tells those of a topic; false if it is kept as it is.
	Limits func(metadata.TopicID) (Limits, bool)
	// Reached, unless nil, tells how far a topic's table has come in each partition. It returns nil if nothing waits for that.
	// since is when retention began to wait for it, in Unix milliseconds.
	Reached func(context.Context, metadata.TopicID) (next func(partition int32) int64, since int64)
	// Every is log.retention.check.interval.ms, asked before each pause.
	Every func() time.Duration
	// Changed has an element when the limits of topics may have changed.
	Changed <-chan struct{}
	Stats   *Stats
	Logger  *slog.Logger
	// Now is the time by which records are old; it may jump.
	Now func() time.Time
}

// Stats count what all shards of a broker have done since the start.
type Stats struct {
	// Looks are partitions that were looked at, Moves log starts that were moved,
	// Bytes what became unreachable by it, Failures looks and moves that failed.
	Looks, Moves, Bytes, Failures atomic.Int64
}

const (
	// aheadMax is the most that a timestamp may be ahead of the clock and still count.
	aheadMax = 24 * 60 * 60 * 1000
	// waitMax is how long beyond its retention an extent waits for a table, in milliseconds.
	waitMax = 7 * 24 * 60 * 60 * 1000
	// emptyFor is the pause between two looks at a partition that has only a hole, and does not grow. Compaction could hide its growth.
	emptyFor = 24 * 60 * 60 * 1000
	// share of its retention, by age and by size, is what goes of a busy partition
	// at once: sixteen looks for all that it ever holds.
	share = 16
	// movesMax bounds the moves of one entry.
	movesMax = 1024
	// freshMax bounds the partitions that one pass looks at for the first time: the
	// others are spread over a share of their retention, so that a new leader does not
	// read the directories of all partitions at once.
	freshMax = 1024
	// scanned is how many partitions a pass asks for at once.
	scanned = 4096
	// looksAtOnce bounds the partitions whose directory is read beside each other.
	looksAtOnce = 4
	// lookWithin bounds one look: longer than the store's client tries.
	lookWithin = 2 * time.Minute
	// firstShare of the interval between passes goes by before the first of a term,
	// and changeShare before a topic with new limits is looked at: 30 and 10 s of
	// Kafka's 5 minutes.
	firstShare, changeShare = 10, 30
	// retryMin is the pause after a pass in which something failed; it doubles up
	// to the interval between passes.
	retryMin = 5 * time.Second
)
