package retention

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/wal/sleep"
)

// Run moves the log starts of one shard until ctx ends: with the leadership.
func Run(ctx context.Context, o Options) {
	w := &worker{o: o}
	w.due(0, false) // learns the limits of now
	pause, failures := o.Every()/firstShare, 0
	for {
		// Topics with new limits do not wait for their turn.
		for end := time.Now().Add(pause); w.changed(ctx, time.Until(end)); {
			if err := w.pass(ctx, false); err != nil {
				break
			}
		}
		if ctx.Err() != nil {
			return
		}
		err := w.pass(ctx, true)
		if ctx.Err() != nil {
			return
		}
		w.tell(err)
		pause = max(o.Every(), time.Millisecond)
		if err == nil {
			failures = 0
		} else {
			pause = sleep.Backoff{Min: retryMin, Max: pause}.Pause(failures)
			failures++
		}
	}
}

// worker is one term's work on a shard.
type worker struct {
	o Options
	// next says when to look at a partition again. One that is empty, or kept for
	// ever, has no entry.
	next map[format.PartitionRef]next
	// limits are those of the last pass, by topic.
	limits map[metadata.TopicID]Limits
	// away: the store did not answer in this pass.
	away atomic.Bool
	// failures counts the passes that failed since one that did not.
	failures int
}

// next is when a partition is due: at a time (Unix ms), or once it has so many bytes.
type next struct{ at, bytes int64 }

// tell logs that retention fails, once, and that it works again. One pass may
// fail because leadership has just gone.
func (w *worker) tell(err error) {
	switch {
	case err == nil && w.failures > 1:
		w.o.Logger.Info("retention has recovered")
	case err != nil && w.failures == 1:
		w.o.Logger.Warn("retention failed: expired records stay until it succeeds; will retry", "error", err)
	}
	if w.failures++; err == nil {
		w.failures = 0
	}
}

// changed waits for changed topics, but d at most; false if there were none.
func (w *worker) changed(ctx context.Context, d time.Duration) bool {
	gap, end := time.NewTimer(min(d, w.o.Every()/changeShare)), time.NewTimer(d)
	defer gap.Stop()
	defer end.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-gap.C:
	}
	select {
	case <-ctx.Done():
	case <-end.C:
	case <-w.o.Changed:
		return true
	}
	return false
}

// pass looks at every partition that is due, or, if not all, at those of topics with
// new limits. Who fails stays due.
func (w *worker) pass(ctx context.Context, all bool) error {
	w.away.Store(false)
	var failed error
	for part := range slices.Chunk(w.due(w.o.Now().UnixMilli(), all), movesMax) {
		if err := w.move(ctx, part); err != nil && failed == nil {
			failed = err
		}
		if ctx.Err() != nil {
			break
		}
	}
	return failed
}

// due lists the partitions to look at, by number: neighbours share pages of the
// directory.
func (w *worker) due(now int64, all bool) (due []partition.Bounds) {
	before, known := w.limits, w.next
	w.limits, w.next = map[metadata.TopicID]Limits{}, make(map[format.PartitionRef]next, len(known))
	fresh := 0
	var list []partition.Bounds
	for after := format.PartitionRef(0); ; after = list[len(list)-1].Ref {
		if list = w.o.Shard.Partitions(after, scanned, list[:0]); len(list) == 0 {
			return due
		}
		for i := range list {
			b := &list[i]
			l := w.limitsOf(b.Key.Topic)
			old, had := before[b.Key.Topic]
			measured := b.ColdFrom >= b.LogStart || b.ColdBytes == 0
			if measured && (l.none() || b.LogStart == b.HW) {
				continue
			}
			n, ok := known[b.Ref]
			switch {
			case had && old != l:
				n = next{0, never}
			case !ok && !all:
				continue
			case !ok:
				n = next{now, never}
				if fresh++; fresh > freshMax && l.Age >= 0 {
					n.at += rand.Int64N(l.Age/share + 1)
				}
			}
			w.next[b.Ref] = n
			if n.at == 0 || all && (!measured || now >= n.at || b.HotBytes+b.ColdBytes >= n.bytes) {
				due = append(due, *b)
			}
		}
	}
}

// limitsOf are those of a topic, none if it is kept as it is.
func (w *worker) limitsOf(id metadata.TopicID) Limits {
	l, ok := w.limits[id]
	if !ok {
		if l, ok = w.o.Limits(id); !ok {
			l = Limits{Age: -1, Bytes: -1}
		}
		w.limits[id] = l
	}
	return l
}

// move looks at partitions and moves their log starts, in one entry.
func (w *worker) move(ctx context.Context, due []partition.Bounds) error {
	// A table is read once for all of its partitions.
	tables := map[metadata.TopicID]table{}
	for _, b := range due {
		if _, known := tables[b.Key.Topic]; !known && w.o.Reached != nil {
			reached, since := w.o.Reached(ctx, b.Key.Topic)
			tables[b.Key.Topic] = table{reached, since}
		}
	}

	looks := make([]*look, len(due))
	errs := make([]error, len(due))
	var g errgroup.Group
	g.SetLimit(looksAtOnce)
	for i := range due {
		g.Go(func() error {
			looks[i], errs[i] = w.look(ctx, &due[i], tables[due[i].Key.Topic])
			return nil
		})
	}
	_ = g.Wait()
	var failed error
	var starts []partition.LogStart
	bytes := int64(0)
	for i, l := range looks {
		if l != nil && (l.start > l.view.LogStart || l.freed != 0 || l.unmeasured && !l.lost) {
			starts = append(starts, partition.LogStart{Ref: l.view.Ref, Offset: l.start, Freed: l.freed})
			bytes += l.view.HotBytes + l.view.ColdBytes - l.bytes
		}
		if errs[i] != nil {
			w.o.Stats.Failures.Add(1)
			if failed == nil {
				failed = errs[i]
			}
		}
	}
	if len(starts) > 0 {
		if err := w.o.Shard.MoveLogStarts(ctx, starts); err != nil {
			w.o.Stats.Failures.Add(1)
			return err // all of them are due as before
		}
		w.o.Stats.Moves.Add(int64(len(starts)))
		w.o.Stats.Bytes.Add(bytes)
	}
	for _, l := range looks {
		if l != nil && l.start < l.view.HW {
			w.next[l.view.Ref] = l.again()
		} else if l != nil { // empty: whatever comes is new
			delete(w.next, l.view.Ref)
		}
	}
	return failed
}

// errAway is told of partitions that were not looked at, since others could not be.
var errAway = errors.New("retention: the store did not respond in this pass")

// look looks at one partition; nil if it is gone.
func (w *worker) look(ctx context.Context, b *partition.Bounds, t table) (*look, error) {
	v, ok := w.o.Shard.View(b.Key)
	if !ok || v.Ref != b.Ref || ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if v.LogStart < v.TieredEnd && w.away.Load() {
		return nil, errAway
	}
	l := &look{store: w.o.Store, limits: w.limits[b.Key.Topic], now: w.o.Now().UnixMilli(), view: &v, table: t}
	l.unmeasured = b.ColdFrom < v.LogStart && v.ColdBytes > 0
	l.measure = l.limits.Bytes >= 0 || l.unmeasured
	ctx, cancel := context.WithTimeout(ctx, lookWithin)
	defer cancel()
	w.o.Stats.Looks.Add(1)
	if err := l.run(ctx); err != nil {
		if index.Retriable(err) {
			w.away.Store(true)
		}
		return nil, err
	}
	return l, nil
}

// again says when to look at the partition next. What is written to all the time
// goes a share at a time.
func (l *look) again() next {
	if l.hole != nil && l.hole.last {
		return next{at: l.now + emptyFor, bytes: l.bytes + 1}
	}

	n := next{at: l.due, bytes: never}
	if l.limits.Age >= 0 {
		n.at = max(n.at, l.now+l.limits.Age/share)
	}
	if l.limits.Bytes >= 0 {
		n.bytes = l.limits.Bytes + max(l.next, l.limits.Bytes/share)
		if l.hole != nil {
			n.bytes += l.hole.bytes
		}
	}
	return n
}
