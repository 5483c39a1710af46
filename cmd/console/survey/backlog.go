package survey

import (
	"context"
	"errors"
	"iter"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/wal/batch"
)

// Metrics need the age of every group's next record in every partition, again and again. Reading each of those
// records would cost far more than the console's look at one page. So the age comes from the cheapest source:
//
//	in the tail    the timestamp of its batch, which is in memory
//	in the store   the newest timestamp of its extent, from the directory; the record may be older than that
//	               the record's own, if that estimate is over a minute from now and the rate of reads allows
//
// What the store has told is remembered, so a group that stands still costs one read for each partition.

const (
	// A broker reads readsPerSecond records for their timestamps, and readsBurst after a pause.
	readsPerSecond = 1
	readsBurst     = 64
	// estimateSuffices is the age up to which a record is not read. A group that keeps up is often
	// behind the last upload for a moment.
	estimateSuffices = time.Minute
)

// errDirectoryLost keeps a lag from being taken for 0, and from being remembered: the directory may come back.
var errDirectoryLost = errors.New("the store lacks a part of the partition's directory")

// lookups are what a station has found in the store for lags.
type lookups struct {
	skips memo[partition.Key, foundSkips]
	cold  memo[coldKey, coldBacklog]
	limit *rate.Limiter
	reads atomic.Int64
}

// Backlog describes the oldest of the records that a group has not read.
type Backlog struct {
	// Seconds is its age by its timestamp. It is 0 if it has none, or one in the future.
	Seconds float64 `json:"seconds,omitempty"`
	// ByTime is the part of retention.ms that it has used up, and BySize that of retention.bytes. Retention removes it at 1.
	// They are 0 without such a limit.
	ByTime float64 `json:"by_time,omitempty"`
	BySize float64 `json:"by_size,omitempty"`
	// Unknown is set if a leader or the store has not responded. The other fields may then be too low.
	Unknown bool `json:"unknown,omitempty"`
}

// add takes another partition into account.
func (b *Backlog) add(other Backlog) {
	b.Seconds = max(b.Seconds, other.Seconds)
	b.ByTime = max(b.ByTime, other.ByTime)
	b.BySize = max(b.BySize, other.BySize)
	b.Unknown = b.Unknown || other.Unknown
}

var askBacklogs = ofLeaders("backlogs", (*Station).backlog)

// Backlogs returns that of each place up to its End, by its index; none without a leader.
func (s *Station) Backlogs(ctx context.Context, places []Place) map[int]Backlog {
	return askBacklogs(ctx, s, places)
}

// backlog describes the records of a place, up to its End.
func (s *Station) backlog(ctx context.Context, h *held, p Place) (b Backlog) {
	p.Offset = max(p.Offset, h.LogStart)
	limits, deletes := s.o.Upkeep.Limits(h.Key.Topic)
	limitsSize := deletes && limits.Bytes >= 0

	cold := coldBacklog{timestamp: -1}
	if p.Offset < h.TieredEnd {
		var err error
		cold, err = s.coldBacklog(ctx, h, p, limitsSize)
		if err != nil {
			return Backlog{Unknown: true}
		}
	}

	timestamp := cold.timestamp
	if timestamp < 0 {
		timestamp = h.firstHotTimestamp(p)
	}
	if timestamp >= 0 {
		b.Seconds = max(0, float64(s.o.Upkeep.Now().UnixMilli()-timestamp)/1000)
	}

	if deletes && limits.Age >= 0 {
		b.ByTime = b.Seconds * 1000 / float64(max(limits.Age, 1))
	}

	// Records without a timestamp go by size like any other. A single offset without one is usually a marker.
	if limitsSize && (timestamp >= 0 || p.End-p.Offset > 1) {
		hot := h.hotBytesFrom(s.readable(ctx, h, p), p.Offset)
		b.BySize = float64(cold.bytes+hot) / float64(max(limits.Bytes, 1))
	}
	return b
}

// coldKey has CleanedTo, since compaction may remove the record.
type coldKey struct {
	partition.Key
	offset, cleanedTo int64
}

// coldBacklog is what the store has of a partition from an offset on.
type coldBacklog struct {
	// timestamp is that of the first record, or -1 if the store has none below searchedTo.
	timestamp, searchedTo int64
	exact                 bool
	// extentTimestamp is the newest of the offset's extent. It decides whether the record is read.
	extentTimestamp int64
	// bytes lie between the offset and weighedTo.
	bytes, weighedTo int64
}

func (s *Station) coldBacklog(ctx context.Context, h *held, p Place, weigh bool) (coldBacklog, error) {
	key := coldKey{Key: h.Key, offset: p.Offset, cleanedTo: h.CleanedTo}

	c, standsStill := s.lookups.cold.get(key)
	if !standsStill || c.timestamp < 0 && c.searchedTo < h.TieredEnd {
		estimate, err := s.estimateBacklog(ctx, h, p.Offset)
		if err != nil {
			return c, err
		}
		c = estimate
	}

	// An estimate in the future says nothing about the other records of its extent.
	recent := time.Since(time.UnixMilli(c.extentTimestamp)).Abs() <= estimateSuffices
	if !c.exact && !recent && ctx.Err() == nil && s.lookups.mayRead(standsStill) {
		s.readTimestamp(ctx, h, p.Offset, &c)
	}

	if weigh && c.weighedTo < h.TieredEnd && ctx.Err() == nil {
		more := s.cost(ctx, h, Place{Offset: c.weighedTo, End: h.TieredEnd})
		if ctx.Err() == nil {
			c.bytes += more.Cold
			c.weighedTo = h.TieredEnd
		}
	}
	s.lookups.cold.put(key, c)

	if weigh && c.weighedTo < h.TieredEnd {
		rest := Place{Offset: c.weighedTo, End: h.TieredEnd}
		c.bytes += int64(float64(h.ColdBytes) * s.readable(ctx, h, rest).share(rest, h.LogStart, h.TieredEnd))
	}
	return c, nil
}

// estimateBacklog asks only the directory. That is exact if no record is left, or one that has an extent to itself.
func (s *Station) estimateBacklog(ctx context.Context, h *held, offset int64) (coldBacklog, error) {
	x, err := s.firstDatedExtent(ctx, h, offset)
	if err != nil {
		return coldBacklog{}, err
	}

	c := coldBacklog{timestamp: x.MaxTimestamp, extentTimestamp: x.MaxTimestamp, searchedTo: h.TieredEnd, weighedTo: offset}
	c.exact = x.MaxTimestamp < 0 || x.FirstOffset+1 == h.TieredEnd
	if c.exact || x.FirstOffset >= offset {
		return c, nil
	}

	// An extent's last offset is often a transaction's marker, and its timestamp then that of a record which the group has read.
	x, err = s.firstDatedExtent(ctx, h, offset+1)
	c.timestamp = x.MaxTimestamp
	return c, err
}

// firstDatedExtent returns the first extent from an offset on that has timestamps. If none has, its MaxTimestamp is -1.
func (s *Station) firstDatedExtent(ctx context.Context, h *held, offset int64) (index.Extent, error) {
	found := index.Extent{MaxTimestamp: -1}
	if ctx.Err() != nil || offset >= h.TieredEnd {
		return found, ctx.Err()
	}

	seen := 0
	err := s.o.Cold.EachExtent(ctx, h.stored(), offset, func(x *index.Extent) bool {
		seen++
		if x.MaxTimestamp < 0 && !x.Lost {
			return seen < extentsWeighed
		}

		found = *x
		return false
	})
	if found.Lost {
		return found, errDirectoryLost
	}
	return found, err
}

// mayRead keeps half of the burst for groups that stand still. What is read for one that moves is of use only once.
func (l *lookups) mayRead(standsStill bool) bool {
	return (standsStill || l.limit.Tokens() > readsBurst/2) && l.limit.Allow()
}

// readTimestamp makes c exact. If the store fails, the estimate stays.
func (s *Station) readTimestamp(ctx context.Context, h *held, offset int64, c *coldBacklog) {
	s.lookups.reads.Add(1)
	record, ok, err := s.o.Cold.OffsetForTime(ctx, h.stored(), offset, 0)
	if err != nil {
		return
	}

	c.timestamp, c.searchedTo, c.exact = -1, h.TieredEnd, true
	if ok {
		c.timestamp = record.Timestamp
	}
}

// firstHotTimestamp is that of the tail's first batch in a place that has one; -1 if none has. Markers have none.
func (h *held) firstHotTimestamp(p Place) int64 {
	for row := range h.hotRows(p.Offset, p.End) {
		if row.MaxTimestamp >= 0 {
			return row.MaxTimestamp
		}
	}
	return -1
}

// hotBytesFrom takes the records of the tail to be of equal size.
func (h *held) hotBytesFrom(r Readable, offset int64) int64 {
	return int64(float64(h.HotBytes) * r.share(Place{Offset: offset, End: h.LogEnd}, max(h.TieredEnd, h.LogStart), h.LogEnd))
}

// hotRows yields the batches of the tail from an offset on that begin below end.
func (h *held) hotRows(offset, end int64) iter.Seq[partition.TailRef] {
	return func(yield func(partition.TailRef) bool) {
		rows := h.Tail(max(offset, h.TieredEnd), 0, true, end, nil)
		for len(rows) > 0 && yield(rows[0]) {
			rows = h.Tail(rows[0].Last+1, 0, true, end, rows[:0])
		}
	}
}

// readHot calls fn with a batch of the tail, which it must not keep.
func (h *held) readHot(row partition.TailRef, fn func(batch.Batch) error) error {
	payload, err := h.replica.Payload(row.Index, row.Term)
	if err != nil {
		return err
	}
	defer payload.Release()

	b, _, err := batch.Next(payload.Bytes()[min(int(row.Pos), len(payload.Bytes())):])
	if err != nil {
		return err
	}
	return fn(b)
}
