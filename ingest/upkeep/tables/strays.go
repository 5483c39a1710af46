package tables

import (
	"context"
	"errors"
	"slices"
	"time"

	"thermocline/metadata"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

// A stray is a table that was to go while nobody maintained it: its broker has failed, or a copy has kept it.
// Nothing says which shard it belonged to, so the leader of the first one answers for it.

const (
	// strayEvery is the pause between looks for strays, and strayAgain the longest one while any is left.
	strayEvery = time.Hour
	strayAgain = time.Minute
	// strayAge is for how long a stray has not changed, and this broker has run, before it is removed. So it is
	// not just newer than this broker's view of the topics.
	strayAge = 10 * time.Minute
)

// strays are what a look has found. They never change.
type strays struct {
	// ended is what Tables.ended was when the look began.
	ended int
	// since has the time from which each is known to wait, by its prefix.
	since map[string]time.Time
}

// firstShard is 0 while the cluster has none.
func (t *Tables) firstShard() metadata.ShardID {
	if shards := t.o.View.Cluster().Shards; len(shards) > 0 {
		return shards[0].ID
	}
	return 0
}

func (t *Tables) answersForStrays() bool {
	first := t.firstShard()
	return first != 0 && t.o.Leads(first)
}

// noteEnded outdates the last look if one of the tables so far is to go.
func (t *Tables) noteEnded(enabled []*metadata.Topic) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if slices.ContainsFunc(enabled, func(topic *metadata.Topic) bool { return !Enabled(t.o.View.TopicByID(topic.ID)) }) {
		t.ended++
	}
}

// strayWait is for how long the oldest stray has waited, and whether that is known. The caller holds t.mu.
func (t *Tables) strayWait() (age time.Duration, known bool) {
	if t.strays == nil {
		return 0, false
	}

	for _, since := range t.strays.since {
		age = max(age, time.Millisecond, time.Since(since))
	}
	return age, t.strays.ended == t.ended
}

// watchStrays looks for them until ctx ends, at once when this broker comes to answer for them.
func (t *Tables) watchStrays(ctx context.Context) {
	began := time.Now()
	var looked time.Time

	for failures := 0; sleep.For(ctx, sleep.UntilNext(scheduleEvery)); {
		pause, answers := t.strayPause()
		if failures > 0 {
			pause = strayAgain
		}
		if !answers || time.Since(looked) < pause {
			continue
		}

		looked = time.Now()
		err := t.lookForStrays(ctx, time.Since(began) >= strayAge)
		if err == nil || ctx.Err() != nil {
			failures = 0
			continue
		}

		failures++
		if failures == 2 { // The first may come of a store that is away at the start.
			t.o.Logger.Warn("failed to look for the tables of deleted topics; this is tried again", "error", err)
		}
	}
}

// strayPause is that between two looks. A broker that no longer answers for strays forgets them.
func (t *Tables) strayPause() (pause time.Duration, answers bool) {
	answers = t.answersForStrays()

	t.mu.Lock()
	defer t.mu.Unlock()
	if !answers {
		t.strays = nil
	}

	switch age, known := t.strayWait(); {
	case !known:
		return 0, answers
	case age > 0: // A new one may be in the hands of its broker, and gone in a moment.
		return min(age/2, strayAgain), answers
	}
	return strayEvery, answers
}

// lookForStrays lists one object of each table, and notes the strays that are left.
func (t *Tables) lookForStrays(ctx context.Context, remove bool) error {
	if !t.answersForStrays() || !t.o.View.Health().Healthy {
		return nil
	}

	t.mu.Lock()
	before := t.strays
	found := &strays{ended: t.ended, since: map[string]time.Time{}}
	t.mu.Unlock()

	err := t.o.eachTable(ctx, func(prefix string, id metadata.TopicID, first object.Info) error {
		topic := t.o.View.TopicByID(id)
		if Enabled(topic) {
			return nil
		}

		if remove {
			if gone, err := t.removeStray(ctx, prefix, topic, first); gone || err != nil {
				return err
			}
		}

		since, err := t.waitsSince(ctx, prefix, topic, before)
		if !since.IsZero() {
			found.since[prefix] = since
		}
		return err
	})
	if err != nil {
		return err
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.strays = found
	return nil
}

func (t *Tables) removeStray(ctx context.Context, prefix string, topic *metadata.Topic, first object.Info) (gone bool, _ error) {
	_, newest, err := t.o.newest(ctx, prefix)
	changed := time.UnixMilli(max(first.ModifiedUnixMilli, newest.ModifiedUnixMilli))
	if err != nil || time.Since(changed) < strayAge {
		return false, err
	}

	if topic != nil {
		if kept, err := isOfPromotedPast(ctx, &t.writer, prefix); kept || err != nil {
			return false, err
		}
	}

	err = t.remove(ctx, prefix, topic)
	if errors.Is(err, errKept) {
		return false, nil
	}
	return err == nil, err
}

// isOfPromotedPast tells a table that was switched off before a promotion, while a restore can still go back to before that.
func isOfPromotedPast(ctx context.Context, w *writer, prefix string) (bool, error) {
	if !w.calendar().Before(w.keptUntil) {
		return false, nil
	}

	v, err := w.load(ctx, prefix)
	if Damaged(err) {
		return true, nil
	}
	return err == nil && v.hasOwnRows() && v.Restore < w.restore, err
}

// waitsSince is the zero time for the empty version that stays of a table which was switched off.
func (t *Tables) waitsSince(ctx context.Context, prefix string, topic *metadata.Topic, before *strays) (time.Time, error) {
	since := time.Now()
	if before != nil && !before.since[prefix].IsZero() {
		since = before.since[prefix]
	}

	v, err := t.writer.load(ctx, prefix)
	switch {
	case Damaged(err):
	case err != nil:
		return time.Time{}, err
	case topic != nil && v.Current() == nil:
		return time.Time{}, nil
	case v.Orphaned != 0 && v.Orphaned < since.UnixMilli(): // A stray is marked only after it has waited.
		return time.UnixMilli(v.Orphaned), nil
	}
	return since, nil
}
