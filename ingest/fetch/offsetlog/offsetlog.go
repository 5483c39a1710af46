// Package offsetlog fills __consumer_offsets for those who read it, such as lag monitors.
//
// Groups and their offsets live in the coordinators' slots, and nothing depends on that topic. Each of
// its partitions lies in the shard of the slot with its number. When a client asks the leader for one,
// a feed starts: it appends all that the slot has, in Kafka's record format, and then each write
// of the coordinator. These are ordinary batches, so offsets, epochs and fetches need nothing special.
//
// A feed ends with the leadership, at any failure, and when nobody has read for a while. The next
// request starts another. What an earlier feed has written may lack changes, and is out of date.
// So is the older part of a long feed, after the slot has been appended whole again. New readers
// begin behind such records (Earliest). They are deleted some minutes later, because a reader that
// still wants them would get OFFSET_OUT_OF_RANGE, which ends sarama's for good.
package offsetlog

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"thermocline/ingest/partition"
	"thermocline/wal/shard"
	"thermocline/wal/sleep"
)

const (
	// idleAfter is how long a feed goes on without a reader.
	idleAfter = 10 * time.Minute
	// trimEvery is how often a feed deletes what was out of date the time before, which gives readers
	// at least so long to finish that.
	trimEvery = 5 * time.Minute
	// idleLook is how often a feed checks that it has readers.
	idleLook = time.Minute
	// restartPause follows a feed's failure.
	restartPause = time.Second
	// queueBytes bounds the writes that wait for a feed, but for the last.
	queueBytes = 4 << 20
	// batchBytes closes a batch.
	batchBytes = 256 << 10
	// A feed appends the whole slot again after changes of renewBytes, and renewFactor times the slot's size.
	renewBytes, renewFactor = 16 << 20, 4
)

// Coordinators tell of their writes; coordinator.Groups does.
type Coordinators interface {
	Observe(func(slot uint32, number uint64, records []partition.CoordinatorRecord))
}

// Replica is this broker's replica of a partition's shard.
type Replica interface {
	shard.Proposer
	State() *partition.Set
	Leadership() shard.Leadership
}

// Log has the feeds of one broker. A nil Log has none, and starts none.
type Log struct {
	log  *slog.Logger
	now  func() time.Time
	ctx  context.Context
	stop context.CancelFunc
	work sync.WaitGroup

	mu    sync.Mutex // also guards each feed's inbox
	feeds map[uint32]*feed
}

// New returns a log without feeds.
func New(c Coordinators, log *slog.Logger, now func() time.Time) *Log {
	l := &Log{log: log, now: now, feeds: map[uint32]*feed{}}
	l.ctx, l.stop = context.WithCancel(context.Background())
	c.Observe(l.written)
	return l
}

// Close ends all feeds.
func (l *Log) Close() {
	if l == nil {
		return
	}
	l.mu.Lock()
	l.stop()
	l.mu.Unlock()
	l.work.Wait()
}

// Read notes that a partition has a reader. It does not block.
func (l *Log) Read(r Replica, k partition.Key) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.feed(r, k)
}

// CatchUp is Read for a client that asks where to begin or to end. The channel is closed once the
// partition has all that was acknowledged before the call, and from Earliest on nothing out of date, or
// cannot get it.
func (l *Log) CatchUp(r Replica, k partition.Key) <-chan struct{} {
	if l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		if f := l.feed(r, k); f != nil && !f.in.ended {
			if f.in.caughtUp == nil {
				f.in.caughtUp = make(chan struct{})
			}
			f.nudge()
			return f.in.caughtUp
		}
	}

	none := make(chan struct{})
	close(none)
	return none
}

// Earliest returns the offset at which a new reader of a partition begins, unless the log begins later.
func (l *Log) Earliest(r Replica, k partition.Key) int64 {
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()

	f := l.feeds[uint32(k.Partition)]
	if f == nil || f.replica.State() != r.State() {
		return 0
	}
	return f.start.Load()
}

// feed finds or starts a partition's feed; nil if it is not led here. The caller holds mu.
func (l *Log) feed(r Replica, k partition.Key) *feed {
	slot := uint32(k.Partition)
	lead := r.Leadership()
	if !lead.Ready || l.ctx.Err() != nil {
		return nil
	}

	f := l.feeds[slot]
	if f == nil || f.replica.State() != r.State() || f.term != lead.Term {
		if f != nil {
			f.stop()
		}
		f = &feed{l: l, replica: r, key: k, term: lead.Term, wake: make(chan struct{}, 1)}
		f.ctx, f.stop = context.WithCancel(l.ctx)
		l.feeds[slot] = f
		l.work.Go(func() { l.run(slot, f) })
	}

	f.in.read = l.now()
	return f
}

func (l *Log) run(slot uint32, f *feed) {
	defer f.stop()
	err := f.run()

	l.mu.Lock()
	if f.in.caughtUp != nil {
		close(f.in.caughtUp)
	}
	f.in = inbox{ended: true}
	l.mu.Unlock()

	if err != nil && !errors.Is(err, context.Canceled) {
		l.log.Debug("__consumer_offsets is not kept up to date until it is read again", "partition", slot, "error", err)
		sleep.For(f.ctx, restartPause)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.feeds[slot] == f {
		delete(l.feeds, slot)
	}
}

// written queues a coordinator's write. One that finds no room leaves a gap, which the feed notices.
func (l *Log) written(slot uint32, number uint64, records []partition.CoordinatorRecord) {
	l.mu.Lock()
	defer l.mu.Unlock()

	f := l.feeds[slot]
	if f == nil || f.in.ended {
		return
	}

	f.in.newest = number
	if f.in.bytes < queueBytes {
		const overhead = 64
		f.in.writes = append(f.in.writes, write{number: number, records: records})
		f.in.bytes += overhead
		for _, r := range records {
			f.in.bytes += overhead + len(r.Key) + len(r.Value)
		}
	}
	f.nudge()
}
