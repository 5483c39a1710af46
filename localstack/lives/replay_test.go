package lives

import (
	"errors"
	"slices"
	"time"

	"thermocline/ingest/replay"
	"thermocline/ingest/restore"
	"thermocline/tiering/object"
	"thermocline/wal/batch"
)

// replay reads all topics out of the bucket, as they are or as they were at a time.
func (l *life) replay() {
	r := l.prepare("replay")
	defer r.repair()
	l.loseSegment(r)
	h, at, covered := l.historyOf(r), r.at(), nothing
	topics := h.topicsAt(time.Now())
	if !at.IsZero() {
		topics, covered = h.topicsAt(at), l.bucket.covers(r.checkpoints)
	}
	for _, t := range topics {
		found, err := replay.Find(l.ctx, r.store, t.name, r.to)
		if err == nil {
			l.checkGaps(r, h, found.Gaps)
		}
		switch {
		case err == nil && found.ID == t.id:
			l.checkReplay(r, t, found, covered, at)
		case !t.hasDue(covered, at), err == nil && len(found.Gaps) > 0:
		case err == nil && r.damaged() && len(found.Partitions) == 0: // all that it knows of the name is lost
		case err == nil && r.segmentLost && len(found.Lost) > 0 && t.created.After(r.checkpoints[0].at): // It lies behind the loss that is named.
		case err == nil:
			l.failf("%s: wrong topic: it reads #%d in the place of %v", r.what, found.ID[0], t)
		case r.damaged() && errors.Is(err, object.ErrNotFound):
			l.note("  %v is refused: %v", t, err)
		default:
			l.failf("%s: %v is refused: %v", r.what, t, err)
		}
	}
}

// replayDeleted looks a deleted topic up as `restore --topic` does. It must have at least what it
// had at the last checkpoint before its deletion.
func (l *life) replayDeleted() {
	deleted := slices.DeleteFunc(slices.Clone(l.history.topics), func(t *topic) bool { return !t.deleted.After(l.history.began) })
	if len(deleted) == 0 {
		return
	}
	t := pick(l, deleted)
	before := l.bucket.checkpoints(t.deleted.Add(-time.Millisecond))
	if len(before) == 0 || before[0].history != l.history || !t.existsAt(before[0].at) {
		return
	}
	r, covered := &run{what: "restore --topic"}, l.bucket.covers(before)
	l.note("RESTORE --TOPIC of %v, which checkpoint %d has last", t, before[0].Number)
	found, _, err := replay.FindDeleted(l.ctx, l.toolStore(), t.name)
	switch {
	case err == nil && found.ID == t.id:
		l.checkReplay(r, t, found, covered, t.deleted)
	case errors.Is(err, replay.ErrSeveral), !t.hasDue(covered, t.deleted):
	case err == nil:
		l.failf("%s: wrong topic: it reads #%d in the place of %v", r.what, found.ID[0], t)
	default:
		l.failf("%s: %v is refused: %v", r.what, t, err)
	}
}

// checkReplay reads a topic that was found. A replay judges each partition's transactions by itself.
func (l *life) checkReplay(r *run, t *topic, found *replay.Topic, covered func(entry) bool, at time.Time) {
	readings := make([]*reading, len(t.partitions))
	for n := range readings {
		readings[n] = newReading()
	}
	for _, p := range found.Partitions {
		got := readings[p.Number]
		got.start, got.stable, got.end = p.LogStart, p.TieredEnd, p.TieredEnd
	}
	name := func(n int32, from, to int64) {
		if r.damaged() {
			readings[n].gaps = append(readings[n].gaps, restore.Gap{From: from, To: to})
		}
	}
	for _, lost := range found.Lost {
		readings[lost.Key.Partition].missing = lost.To - lost.From
		name(lost.Key.Partition, lost.From, lost.To)
	}
	reader := replay.New(l.bucket, found, replay.Options{From: replay.Always, To: replay.Forever, ReadCommitted: true})
	l.must(reader.Run(l.ctx, func(n int32) (replay.Sink, func() error) {
		return func(offset int64, x *batch.Record) error {
			readings[n].records[offset] = record{string(x.Key), string(x.Value)}
			return nil
		}, func() error { return nil }
	}))
	for _, lost := range reader.Lost() {
		if name(lost.Partition, lost.From, lost.To); !r.damaged() {
			l.failf("%s: %v cannot be read from a bucket that has lost nothing: %+v", r.what, t, lost)
		}
	}
	a := l.newAudit(r.what)
	for n, p := range t.partitions {
		if r.snapshotLost && len(readings[n].gaps) > 0 || r.damaged() && len(found.Gaps) > 0 {
			continue
		}
		w := p.wanted(covered, at)
		if r.snapshotLost {
			w.deleted, w.known = 0, 0 // older snapshots may be taken of other shards too
		}
		if l.historyOf(r).recovered {
			readings[n].dropSequel(p, p.wanted(covered, at).known)
		}
		a.partition(p, readings[n], w, func(x *transaction) bool { return w.has(x.markers[p]) && !readings[n].inGap(x.markers[p].offset) })
	}
}
