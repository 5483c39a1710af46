package tables

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"thermocline/index"
	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/wal/sleep"
)

const (
	// workerBytes is about what one round takes: sorted rows, a row group and its pages.
	workerBytes = 64 << 20
	// scheduleEvery is how often the tables that are due are handed out.
	scheduleEvery = time.Second
)

// Options are a broker's.
type Options struct {
	Bucket
	View     *metadata.View
	Log      Log
	Registry Registry
	// MayRead, unless nil, tells which subjects of the registry a table may read.
	MayRead MayRead
	// Leads tells whether this broker leads a shard.
	Leads func(metadata.ShardID) bool
	// MemoryBytes decides how many tables are worked on at a time. The others take only their offsets.
	MemoryBytes int64
	// TempDir has the files that are being written.
	TempDir string
	// Pace is that of cold reads, which falls when producers' delay rises.
	Pace *index.Pace
	// SegmentAge is how long a record may wait for its upload.
	SegmentAge time.Duration
	// Retention is the age at which a topic's records are removed, or negative. Only IsLate needs it.
	Retention func(*metadata.Topic) time.Duration
	// ErasureDeadline is the time within which removed records must leave the store. If nil, tables erase at once.
	ErasureDeadline func() time.Duration
	// DeleteDelay is how long a segment stays once nothing refers to it.
	DeleteDelay time.Duration
	// RestoreWindow is how far back a restore can go, if that is further.
	RestoreWindow time.Duration
	// Calendar, unless nil, tells the time by which rows are too old.
	Calendar func() time.Time
	// Delegate, unless nil, spreads the work of a busy table.
	Delegate Delegate
	// Closed, unless nil, tells whether a second site takes the cluster's place.
	Closed func() bool
	Logger *slog.Logger
}

// Stats count since the start.
type Stats struct {
	// Rows were added. Missed offsets were removed from their topic before its table had them.
	Rows, Missed atomic.Int64
	// Bytes were encoded, uploaded or read back.
	Bytes atomic.Int64
	// Paced is what they have counted for against Options.Pace.
	Paced atomic.Int64
	// Written are the bytes that were uploaded.
	Written  atomic.Int64
	Failures atomic.Int64
}

// Tables maintains the tables of the topics whose first partition this broker leads.
type Tables struct {
	o      Options
	writer writer
	Stats  Stats
	// workers has an element for each round or task that takes memory.
	workers chan struct{}
	// counting has an element while CountLoss reads a table.
	counting chan struct{}

	mu     sync.Mutex
	tables map[metadata.TopicID]*table
	// enabled are the topics with a table, whoever maintains it; nil before the first look at them.
	enabled []*metadata.Topic
	// ended counts the times that one of those was to go. strays is nil before a look for them.
	ended  int
	strays *strays
}

// table is one that this broker maintains, or is to remove.
type table struct {
	// progress belongs to the round, and the rest to Tables.mu.
	progress progress

	topic  *metadata.Topic
	due    time.Time
	busy   bool
	behind time.Time
	err    error
	// again tells that the round before has failed too. Every change of leader may fail one.
	again bool
	// report is what the last round has left; nil before the first.
	report *report
	// reclaims counts the requests to erase at once. serving is the last one that progress.reclaim is set for, and served
	// the last one that is done.
	reclaims, serving, served int
}

// New maintains nothing before Run.
func New(o Options) *Tables {
	t := &Tables{o: o, tables: map[metadata.TopicID]*table{}, counting: make(chan struct{}, 1)}
	t.workers = make(chan struct{}, max(1, o.MemoryBytes/workerBytes))
	if o.Calendar == nil {
		o.Calendar = time.Now
	}

	throttle := &throttle{meter: index.Meter{Pace: cmp.Or(o.Pace, new(index.Pace))}, stats: &t.Stats}
	t.writer = writer{
		Bucket:         o.Bucket,
		log:            o.Log,
		registry:       o.Registry,
		mayRead:        o.MayRead,
		restore:        o.View.Cluster().Info.Restored.Cut,
		tempDir:        o.TempDir,
		now:            time.Now,
		stats:          &t.Stats,
		limits:         defaultLimits,
		logger:         o.Logger,
		calendar:       o.Calendar,
		delegate:       o.Delegate,
		closed:         o.Closed,
		hasOlderBroker: func() bool { return slices.ContainsFunc(o.View.Cluster().Brokers, isOlder) },
		restoreWindow:  max(o.RestoreWindow, o.DeleteDelay),
		keptUntil:      o.View.Cluster().Info.Restored.Promoted.KeptUntil(),
		keptFor:        o.View.Cluster().Info.Restored.Promoted.Keep,
		deadline:       o.ErasureDeadline,
		deleteDelay:    o.DeleteDelay,
		pace:           throttle.pace,
		historyPace:    throttle.historyPace,
	}
	return t
}

// isOlder tells a broker that cannot write the files of this version. Readers write none.
func isOlder(b *metadata.Broker) bool {
	return !b.Reader && slices.Contains([]string{"", "0.1.0", "0.2.0", "0.3.0"}, b.Version)
}

// Run works until ctx ends.
func (t *Tables) Run(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()

	work.Go(func() { t.watchStrays(ctx) })

	var enabled []*metadata.Topic
	for revision := int64(-1); sleep.For(ctx, sleep.UntilNext(scheduleEvery)); {
		if now := t.o.View.Revision(); now != revision {
			revision = now
			t.noteEnded(enabled)
			enabled = []*metadata.Topic{}
			for _, topic := range t.o.View.Topics() {
				if Enabled(topic) {
					enabled = append(enabled, topic)
				}
			}
		}

		for _, due := range t.due(enabled) {
			select {
			case t.workers <- struct{}{}:
			case <-ctx.Done():
				return
			}
			work.Go(func() {
				defer func() { <-t.workers }()
				t.maintain(ctx, due)
			})
		}
	}
}

// due follows the topics and the leadership, and marks the tables whose round is due as busy.
func (t *Tables) due(enabled []*metadata.Topic) (due []*table) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.enabled = enabled
	for _, topic := range enabled {
		if t.tables[topic.ID] == nil && t.o.Leads(topic.ShardOf(0)) {
			t.tables[topic.ID] = &table{topic: topic}
		}
	}

	now := time.Now()
	for id, one := range t.tables {
		topic := t.o.View.TopicByID(id)
		switchedOff := topic != nil && !Enabled(topic) && Enabled(one.topic)

		switch {
		case one.busy:
		case Enabled(topic) && !t.o.Leads(topic.ShardOf(0)):
			t.writer.endPass(&one.progress)
			delete(t.tables, id)
		case one.reclaims > one.served && !one.progress.reclaim:
			one.serving = one.reclaims
			one.progress.reclaim = true
			one.busy = true
			due = append(due, one)
		case !now.Before(one.due), switchedOff:
			one.busy = true
			due = append(due, one)
		}
	}

	slices.SortFunc(due, func(a, b *table) int { return a.due.Compare(b.due) })
	return due
}

func (t *Tables) maintain(ctx context.Context, one *table) {
	rest := commitEvery
	topic := t.o.View.TopicByID(one.topic.ID)
	var err error
	if Enabled(topic) {
		rest, err = t.writer.maintain(ctx, topic, &one.progress)
	} else {
		t.writer.endPass(&one.progress)
		one.progress = progress{}
		err = t.remove(ctx, t.o.Prefix(one.topic), topic)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	switch log := t.o.Logger.With("topic", one.topic.Name); {
	case ctx.Err() != nil:
	case errors.Is(err, errConflict):
		err = nil
		rest = lookEvery
	case errors.Is(err, errKept):
		err = nil
		rest = sweepSoon
	case err != nil:
		t.Stats.Failures.Add(1)
		if one.err == nil {
			log.Warn("failed to update a topic's table, which falls behind; this is tried again", "error", err)
		}
	case !Enabled(topic):
		log.Info("removed a topic's table")
		delete(t.tables, one.topic.ID)
	case one.err != nil:
		log.Info("recovered: a topic's table is updated again")
	}

	one.busy = false
	one.due = time.Now().Add(rest)
	one.again = err != nil && one.err != nil
	one.err = err
	one.behind = one.progress.lag.since()

	if topic != nil {
		one.topic = topic
	}
	one.report = one.progress.report(one.topic)
	if err == nil && !one.progress.reclaim {
		one.served = one.serving
	}
}

// remove removes the table of a topic that has switched it off, or that is deleted if it is nil.
func (t *Tables) remove(ctx context.Context, prefix string, topic *metadata.Topic) error {
	if t.writer.isClosed() {
		return errKept
	}

	if topic != nil {
		return t.writer.drop(ctx, prefix)
	}
	return t.writer.removeOrphaned(ctx, prefix)
}

// Reclaim returns once the tables whose first partition is in a shard have given up all that they may.
// Their old snapshots then stay no longer than old segments do.
func (t *Tables) Reclaim(ctx context.Context, shard metadata.ShardID) error {
	if err := t.lookForStrays(ctx, true); err != nil {
		return fmt.Errorf("looking for the tables of deleted topics: %w", err)
	}

	asked := map[*table]int{}
	t.mu.Lock()
	for _, one := range t.tables {
		if one.topic.ShardOf(0) == shard {
			one.reclaims++
			asked[one] = one.reclaims
		}
	}
	t.mu.Unlock()

	for sleep.For(ctx, scheduleEvery/10) {
		if t.writer.isClosed() {
			return errors.New("nothing is erased here while a second site takes this one's place: run this at the site that takes writes")
		}
		if done, err := t.reclaimed(asked); done || err != nil {
			return err
		}
		if !t.o.Leads(shard) {
			return fmt.Errorf("shard %d has changed its leader; try again: %w", shard, tiering.ErrNotLeader)
		}
	}
	return ctx.Err()
}

// reclaimed takes the tables out of asked that have served their request, and tells whether none is left.
func (t *Tables) reclaimed(asked map[*table]int) (bool, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for one, request := range asked {
		// The table of a deleted topic may stay as long as its segments do. Then its request counts as served.
		removed := t.tables[one.topic.ID] != one && !Enabled(t.o.View.TopicByID(one.topic.ID))
		if one.served >= request || removed {
			delete(asked, one)
		} else if one.again {
			return false, fmt.Errorf("the table of %s: %w", one.topic.Name, one.err)
		}
	}
	return len(asked) == 0, nil
}

// Scrub adds the tables whose first partition is in a shard to its report.
func (t *Tables) Scrub(ctx context.Context, shard metadata.ShardID, dryRun, verify bool, report *tiering.ScrubReport) error {
	for _, topic := range t.o.View.Topics() {
		if Enabled(topic) && topic.ShardOf(0) == shard {
			if err := t.writer.scrub(ctx, topic, dryRun, verify, report); err != nil {
				return fmt.Errorf("the table of %s: %w", topic.Name, err)
			}
		}
	}
	return nil
}
