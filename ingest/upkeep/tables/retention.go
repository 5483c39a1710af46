package tables

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/iceberg"
)

// Rows may outstay a table's own retention by one in overdueShare of it, and by overdueMost at most. So
// a file is not written again for each row that expires.
const (
	overdueShare = 16
	overdueMost  = 24 * time.Hour
)

// expiry is a table's own retention at some moment, in microseconds since 1970.
type expiry struct {
	// Rows with a timestamp below cutoff may go, and those below overdue must.
	cutoff, overdue int64
}

func (w *writer) expiry(config settings.TopicTable) expiry { return expiryAt(w.calendar(), config) }

// expiryAt joins a table's retention and its start. The start does not move, so it needs no slack.
func expiryAt(now time.Time, config settings.TopicTable) expiry {
	e := expiryByAge(now.UnixMilli(), config.RetentionMs)
	if !config.Outlives() || config.StartMs == settings.NoTime {
		return e
	}

	start := time.UnixMilli(config.StartMs).UnixMicro()
	return expiry{cutoff: max(e.cutoff, start), overdue: max(e.overdue, start)}
}

func expiryByAge(now, age int64) expiry {
	if age < 0 || age > now {
		return expiry{cutoff: math.MinInt64, overdue: math.MinInt64}
	}

	slack := min(age/overdueShare, overdueMost.Milliseconds())
	return expiry{cutoff: time.UnixMilli(now - age).UnixMicro(), overdue: time.UnixMilli(now - age - slack).UnixMicro()}
}

// oldestTime is the least timestamp of some manifests. One that does not say counts as ever so old.
func oldestTime(list ...iceberg.Manifest) int64 {
	oldest := int64(math.MaxInt64)
	for _, m := range list {
		if m.OldestTime != nil {
			oldest = min(oldest, *m.OldestTime)
		} else if m.Files > 0 {
			return math.MinInt64
		}
	}
	return oldest
}

// expireRows commits one step of removing the rows that are older than the table's own retention, or than its start.
func (c *change) expireRows(ctx context.Context, e expiry) error {
	b := c.w.newBudget()
	removed := false

	expireFile := func(f iceberg.File) ([]iceberg.File, bool, error) {
		oldest, newest := f.Times[0], f.Times[1]
		if newest < e.cutoff && f.Untimed == 0 {
			removed = true
			return nil, true, nil
		}
		if oldest >= e.overdue {
			return nil, false, nil
		}

		removed = true
		b.bytes += f.Size
		with, err := c.rewrite(ctx, []iceberg.File{f}, func(r iceberg.RowKey) bool { return r.Time >= e.cutoff })
		return with, true, err
	}

	_, _, err := c.apply(ctx, edit{
		skip:    func(m iceberg.Manifest) bool { return oldestTime(m) >= e.overdue },
		replace: expireFile,
		stop:    b.spent,
		relist:  true, // An older manifest lacks OldestTime.
	})
	if err != nil {
		return err
	}

	if !removed {
		return c.commit(ctx, iceberg.Replace)
	}
	return c.commitRemoval(ctx, c.w.now().UnixMilli(), false)
}

// FirstRows returns the least offset in a table's files, for each partition that has any. A table's own
// retention goes by timestamps, so it leaves StartOffset where it is.
func (b Bucket) FirstRows(ctx context.Context, t *metadata.Topic, v *Version) (map[int32]int64, error) {
	prefix := b.Prefix(t)
	list, err := b.manifests(ctx, prefix, v.Current())
	if err != nil {
		return nil, err
	}

	first := map[int32]int64{}
	for _, m := range list {
		files, err := b.files(ctx, prefix, m)
		if err != nil {
			return nil, err
		}

		for _, f := range files {
			for partition, offsets := range f.Offsets {
				if least, has := first[partition]; !has || offsets[0] < least {
					first[partition] = offsets[0]
				}
			}
		}
	}
	return first, nil
}

// OldestRow returns the least timestamp in a table's files, in microseconds. It is math.MinInt64 if a manifest does not say.
func (b Bucket) OldestRow(ctx context.Context, t *metadata.Topic, v *Version) (int64, error) {
	list, err := b.manifests(ctx, b.Prefix(t), v.Current())
	if err != nil {
		return math.MinInt64, err
	}
	return oldestTime(list...), nil
}

// deletedBefore returns the offsets below which a table that outlives its topic has to give up its rows.
func (w *writer) deletedBefore(t *metadata.Topic, e *erasure) map[int32]int64 {
	d := settings.DeletionsOf(t.Config)
	if d.Restore != w.restore || e.policy(t) == keep {
		return nil
	}
	return d.Before
}

// Trimmed returns the offsets below which DeleteRecords has asked for a table's rows to go, by partition.
func Trimmed(t *metadata.Topic) map[int32]int64 {
	if new(erasure).policy(t) == keep {
		return nil
	}
	return settings.DeletionsOf(t.Config).Before
}

// Reached returns how far the table of a topic has come in each partition, for retention and compaction to wait. It returns nil
// if the table does not outlive the topic's records. A table that cannot be read has reached nothing.
// since is when the wait began, in Unix milliseconds.
func (t *Tables) Reached(ctx context.Context, id metadata.TopicID) (next func(partition int32) int64, since int64) {
	if t == nil {
		return nil, 0
	}

	topic := t.o.View.TopicByID(id)
	if topic == nil {
		return nil, 0
	}
	return t.writer.reached(ctx, topic)
}

func (w *writer) reached(ctx context.Context, t *metadata.Topic) (next func(partition int32) int64, since int64) {
	config := settings.TableOf(t.Config)
	if !config.Outlives() {
		return nil, 0
	}

	// A table that has yet to follow a restore or its settings may begin again, or give up rows.
	// Its time has not begun then, and neither may one failed request end it.
	v, err := w.Load(ctx, t)
	if err != nil || v.Restore != w.restore || v.kind != kindOf(config) {
		v = &Version{offsets: offsets{Since: math.MaxInt64}}
	}
	return v.neededFrom(), v.Since
}

// errKept means that a table which is to go stays for now, since a restore may bring its topic back.
var errKept = errors.New("the table stays while its topic can be restored")

// removeOrphaned removes the table of a deleted topic. One that outlives its topic's records first stays as long as those do.
func (w *writer) removeOrphaned(ctx context.Context, prefix string) error {
	v, err := w.load(ctx, prefix)
	if err != nil && !Damaged(err) {
		return err
	}

	if err == nil && v.Outlives {
		if v.Restore > w.restore {
			return errTakenOver
		}

		if v.Orphaned == 0 {
			c := w.begin(prefix, v)
			c.config.SnapshotAge = math.MaxInt64
			c.offsets.Orphaned = w.calendar().UnixMilli()
			return cmp.Or(c.commit(ctx, ""), errKept)
		}
		now := w.calendar()
		if now.Sub(time.UnixMilli(v.Orphaned)) < w.restoreWindow || now.Before(w.keptUntil) {
			return errKept
		}
	}

	if err := forgetExistence(ctx, w.Bucket, prefix); err != nil {
		return err
	}
	_, err = w.deleteWhere(ctx, prefix, func(string) bool { return true })
	return err
}
