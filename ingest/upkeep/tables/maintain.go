package tables

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"thermocline/index"
	"thermocline/metadata"
	"thermocline/tiering/format"
)

const (
	// lookEvery is the pause between rounds of a table that had nothing to do, commitEvery after one that had.
	// With the age of a segment they bound how late a record is.
	lookEvery   = 5 * time.Second
	commitEvery = 15 * time.Second
	// trimRate bounds the bytes a second that retention rewrites in the long run, since it moves the log start all the time.
	trimRate = 256 << 10
	// sweepEvery is the pause between sweeps, which grows by sweepPerManifest.
	sweepEvery       = 15 * time.Minute
	sweepPerManifest = 5 * time.Second
	// sweepSoon is the pause before a leader's first sweep, and after one that has failed.
	sweepSoon = time.Minute
)

// Bounds is what a partition's leader says of it.
type Bounds struct {
	Stored index.Partition
	// Stable is the last stable offset, and End the high watermark.
	Stable, End int64
	// CleanedTo is the offset up to which compaction has finished.
	CleanedTo int64
	// Aborted returns the aborted transactions that the store does not know of yet.
	Aborted func(from, to int64) []format.AbortedTransaction
}

// available is the offset up to which records can be taken.
func (b *Bounds) available() int64 { return min(b.Stable, b.Stored.TieredEnd) }

// Log is where the records come from.
type Log interface {
	// Look returns the bounds of each partition, or nil for one without a leader. Aborted is
	// needed from the given offsets on, unless they are nil.
	Look(ctx context.Context, t *metadata.Topic, from []int64) []*Bounds
	Read(ctx context.Context, req index.ReadRequest) (*index.Data, error)
}

// writer is what all tables of a broker are written with. It has no state of any table, so rounds can run side by side.
type writer struct {
	Bucket
	log      Log
	registry Registry
	restore  uint64
	tempDir  string
	now      func() time.Time
	pace     func(ctx context.Context, bytes int) error
	stats    *Stats
	// deadline is that of erasure, and deleteDelay how long a segment stays once nothing refers to it.
	deadline    func() time.Duration
	deleteDelay time.Duration
	// passing is the one table whose erasure pass may take memory.
	passing atomic.Pointer[progress]
	// Tests make these small.
	maxPassKeys int
	sortBytes   int
	fileBytes   int64
}

// progress is what a broker remembers of a table between rounds, to know when there is work and to report.
type progress struct {
	// offsets and erasure are those of the last round; Next is nil before one has succeeded.
	offsets offsets
	erasure erasure
	// location is the one that its paths name.
	location string
	// bytes is the table's size, and outdated the part of it that waits for its repair.
	bytes, outdated int64
	undecoded       int64
	// merging tells that the last round has merged files, and there may be more.
	merging bool
	// trimNoticed is since when the table has had rows below a log start, or zero.
	trimNoticed time.Time
	trimAt      time.Time
	sweepAt     time.Time // zero: nothing is left to delete
	// expireAt puts the sweep for erasure off after one has failed.
	expireAt time.Time
	pass     *pass
	// yielding tells that this round has ended a pass and begins none, since another table may be waiting for its turn.
	yielding bool
	// reclaim tells that somebody waits for all that can be erased now.
	reclaim bool
	lag     lag
}

// maintain does what is due for a table, and returns how long it can rest.
func (w *writer) maintain(ctx context.Context, t *metadata.Topic, p *progress) (rest time.Duration, err error) {
	p.endStalledPass(w)

	bounds := w.log.Look(ctx, t, nil)
	p.lag.note(w.now(), bounds)
	defer func() { p.lag.settle(p.offsets.Next) }()
	if at := slices.Index(bounds, nil); at >= 0 {
		defer func() {
			err = cmp.Or(err, fmt.Errorf("partition %d has no leader that responds", at))
		}()
	}

	if len(p.offsets.Next) == len(bounds) {
		p.noteLogStarts(w.now(), bounds)
		if !w.hasWork(p, bounds) && p.location == Location(w.Bucket, t) && !p.sweepDue(w.now()) && !w.erasureDue(t, p, bounds) {
			return lookEvery, nil
		}
	}

	if p.sweepAt.IsZero() {
		p.sweepAt = w.now().Add(sweepSoon) // in case leaders change often
	}

	c, err := w.open(ctx, t)
	if err != nil {
		return commitEvery, err
	}

	bounds = w.log.Look(ctx, t, c.offsets.Next)
	unread, err := c.catchUp(ctx, t, bounds)
	if err != nil {
		if c.known == 0 || errors.Is(err, errConflict) {
			return commitEvery, err
		}
		// A lost segment may stop appends for good, and deleted records must leave the table all the same.
		unread = err
		if c, err = w.open(ctx, t); err != nil || c.known == 0 {
			return commitEvery, unread
		}
	}

	p.remember(c, bounds)
	if err := c.tidy(ctx, t, p, bounds); err != nil {
		return commitEvery, err
	}
	p.remember(c, bounds)

	if unread == nil && (w.hasWork(p, bounds) || p.pass != nil) {
		return 0, nil
	}
	return commitEvery, unread
}

// hasWork tells whether there are rows to add, to remove or to write again.
func (w *writer) hasWork(p *progress, bounds []*Bounds) bool {
	return hasNews(&p.offsets, bounds) || p.merging || p.outdated > 0 || p.trimDue(w.now())
}

// remember takes note of a table as it is committed.
func (p *progress) remember(c *change, bounds []*Bounds) {
	p.offsets = offsets{Start: slices.Clone(c.offsets.Start), Next: slices.Clone(c.offsets.Next)}
	p.erasure = c.erasure
	p.location = c.table.Location
	_, _, p.bytes = c.table.Totals()
	p.outdated = c.outdatedBytes()
	p.undecoded = c.table.Undecoded()
	p.noteLogStarts(c.now(), bounds)
}

func (p *progress) noteLogStarts(now time.Time, bounds []*Bounds) {
	if slices.Equal(p.offsets.Start, logStarts(&p.offsets, bounds)) {
		p.trimNoticed = time.Time{}
	} else if p.trimNoticed.IsZero() {
		p.trimNoticed = now
	}
}

func (p *progress) sweepDue(now time.Time) bool {
	regular := !p.sweepAt.IsZero() && !now.Before(p.sweepAt)
	return regular || p.erasure.expiryDue(now) && !now.Before(p.expireAt)
}

func hasNews(o *offsets, bounds []*Bounds) bool {
	for p, b := range bounds {
		if b != nil && o.Next[p] < max(b.available(), b.Stored.LogStart) {
			return true
		}
	}
	return false
}

// logStarts returns where the table is to start. A leader that was deposed may know an older log start.
// It stays within what the table has reached, which matters while appends fail.
func logStarts(o *offsets, bounds []*Bounds) []int64 {
	start := slices.Clone(o.Start)
	for p, b := range bounds {
		if b != nil {
			start[p] = max(start[p], min(b.Stored.LogStart, o.Next[p]))
		}
	}
	return start
}

func (p *progress) trimDue(now time.Time) bool {
	return !p.trimNoticed.IsZero() && (p.reclaim || !now.Before(p.trimAt))
}

// open begins the next version of a topic's table. It first commits what a restore or an upgrade calls for.
func (w *writer) open(ctx context.Context, t *metadata.Topic) (*change, error) {
	prefix := w.Prefix(t)
	v, err := w.load(ctx, prefix)
	if err != nil {
		return nil, err
	}

	if v.Restore > w.restore {
		return nil, errors.New("a cluster that was restored from this bucket has taken the table over")
	}

	if v.Current() == nil {
		number := v.Version
		v = &Version{Table: newTable(), offsets: offsets{Restore: w.restore}, erasure: erasure{ByDefault: true}}
		v.Version = number
	}

	moved := v.Current() != nil && v.Restore == w.restore && v.Location != Location(w.Bucket, t)
	c := w.begin(prefix, v)
	c.typed = mode(t) == modeSchema
	if v.Restore < w.restore {
		err = c.restart(ctx)
	} else {
		c.list, err = w.manifests(ctx, prefix, v.Current())
	}

	c.known = len(c.offsets.Next)
	if c.outdatedBytes() > 0 {
		c.erasure.Missed = c.table.Version // Version 0.2.0 did not note what compaction took first.
	}
	if err == nil && moved {
		err = relocate(ctx, c)
	}
	if err == nil && !c.table.HasRecordColumns() {
		err = c.upgrade(ctx, t)
	}

	c.offsets.Start = padded(c.offsets.Start, len(t.Shards))
	c.offsets.Next = padded(c.offsets.Next, len(t.Shards))
	c.erasure.Cleaned = padded(c.erasure.Cleaned, len(c.offsets.Next))
	return c, err
}

// padded returns a copy with zeros for the partitions that are new.
func padded(offsets []int64, partitions int) []int64 {
	return slices.Concat(offsets, make([]int64, max(0, partitions-len(offsets))))
}

// restart commits an empty table in the place of one from before a restore. It has another UUID and no ancestors,
// so that incremental readers stop instead of getting the whole topic again.
func (c *change) restart(ctx context.Context) error {
	c.table.UUID = uuid.NewString()
	c.table.Snapshots = nil
	c.offsets = offsets{Restore: c.restore}
	c.erasure = erasure{ByDefault: c.erasure.ByDefault}
	return c.commitRemoval(ctx, c.now().UnixMilli(), false)
}

// catchUp appends new records, and makes a table's first snapshot even without any.
func (c *change) catchUp(ctx context.Context, t *metadata.Topic, bounds []*Bounds) (unread, err error) {
	if c.known >= len(bounds) && !hasNews(&c.offsets, bounds) {
		return nil, nil
	}

	missed := int64(0)
	for p, b := range bounds {
		if b != nil && p >= c.known && len(b.Stored.Loans) == 0 {
			c.erasure.Cleaned[p] = b.cleanedTo() // What compaction has removed so far never gets into the table.
		}
		if b == nil || b.Stored.LogStart <= c.offsets.Next[p] {
			continue
		}

		if p < c.known {
			missed += b.Stored.LogStart - c.offsets.Next[p]
		} else {
			c.offsets.Start[p] = b.Stored.LogStart
		}
		c.offsets.Next[p] = b.Stored.LogStart
	}

	rows, unread, err := c.append(ctx, mode(t), bounds)
	if err == nil {
		c.stats.Rows.Add(rows)
		c.stats.Missed.Add(missed)
	}
	return unread, err
}

// tidy takes one step of all that removes or rewrites rows. Deleted records leave first, so that nothing holds them up.
func (c *change) tidy(ctx context.Context, t *metadata.Topic, p *progress, bounds []*Bounds) (err error) {
	p.merging = false
	sweep := p.sweepDue(c.now())
	var oldestSnapshot int64
	if sweep {
		p.sweepAt = c.now().Add(sweepEvery + time.Duration(len(c.list))*sweepPerManifest)
		if oldestSnapshot, err = c.expire(ctx); err != nil {
			p.expireAt = c.now().Add(sweepSoon)
			return err
		}
	}

	version := c.table.Version
	if err := c.forgetRemovals(ctx, oldestSnapshot); err != nil {
		return err
	}

	if p.trimDue(c.now()) {
		rewritten, err := c.trim(ctx, logStarts(&c.offsets, bounds), p.trimNoticed)
		if err != nil {
			return err
		}

		p.remember(c, bounds)
		if p.trimNoticed.IsZero() {
			pause := time.Duration(rewritten/trimRate) * time.Second
			p.trimAt = c.now().Add(min(pause, c.timing().kept))
		}
	}

	if err := c.erase(ctx, t, p, bounds); err != nil {
		return err
	}

	if c.outdatedBytes() > 0 {
		if err := c.repair(ctx); err != nil {
			return err
		}
	}

	p.merging, err = c.merge(ctx)

	if sweep && err == nil && len(c.table.Snapshots) == 1 && c.table.Version == version {
		p.sweepAt = time.Time{}
	}
	return err
}

// expire forgets old snapshots, and deletes what only they needed. It returns the oldest that is left.
func (c *change) expire(ctx context.Context) (oldestSnapshot int64, err error) {
	// Times from a clock that was far ahead would keep all later snapshots until then.
	ahead := c.table.UpdatedMilli > c.now().Add(snapshotsKept).UnixMilli()
	if ahead {
		c.table.Backdate(c.now())
	}

	old := c.table.Expire(c.now().Add(-snapshotsKept))
	erased := c.expireRemovals()
	if ahead || old || erased {
		if err := c.commit(ctx, ""); err != nil {
			return 0, err
		}
	}

	v, err := c.load(ctx, c.prefix)
	if err != nil {
		return 0, err
	}

	if err := c.hint(ctx, v.Table, v.Version); err != nil { // A writer may have failed before it, or been late with it.
		return 0, err
	}
	if _, err := c.sweep(ctx, c.prefix, v); err != nil || v.Current() == nil {
		return 0, err
	}
	return v.Snapshots[0].ID, nil
}
