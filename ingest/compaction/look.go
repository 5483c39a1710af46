package compaction

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/metadata/settings"
	"thermocline/wal/batch"
)

// looked is what is remembered of a partition's last look.
type looked struct {
	topic              settings.Topic
	from, decided, end int64
	// oldest is the timestamp of the first dirty batch.
	oldest int64
	// until (Unix ms) nothing is due, unless the partition or its topic changes.
	until int64
}

// holds tells whether another look would find nothing due either.
func (l *looked) holds(b *partition.Bounds, t *settings.Topic, now int64) bool {
	return now < l.until && l.topic == *t && l.from == max(b.CleanedTo, b.LogStart) && l.decided == b.Decided && l.end == b.LogEnd
}

// newest is the end of a dirty log, as far as the active segment could reach.
type newest struct {
	extents []*index.Extent
	bytes   int64
}

// look finds how far a round may clean; false if the partition is not due. It is then put off.
func (d *dirty) look(ctx context.Context, t *settings.Topic) (due bool, err error) {
	if len(d.part.Loans) > 0 {
		if err := d.recount(ctx); err != nil {
			return false, err
		}
	}

	now := d.w.o.Now().UnixMilli()
	l := looked{topic: *t, from: d.from, decided: d.end, end: d.view.LogEnd, oldest: -1}

	var last newest
	extents := 0
	var unread error
	err = d.w.o.Store.EachExtent(ctx, d.part, d.from, func(x *index.Extent) bool {
		extents++
		if extents == 1 {
			l.oldest, unread = d.oldest(ctx, x)
		}
		if unread == nil {
			unread = d.count(ctx, x, now)
		}
		last.add(x, t.SegmentBytes)
		return unread == nil
	})
	if err = cmp.Or(err, unread); err != nil {
		return false, err
	}

	if l.oldest > 0 && (d.log.Oldest <= 0 || l.oldest < d.log.Oldest) {
		d.log.Oldest = l.oldest
	}

	if d.end > d.from && d.policy.Due(d.log, now) {
		if err := d.spare(ctx, activeOf(t, d.log.Oldest, now), &last, l.oldest); err != nil {
			return false, err
		}
	}

	due = d.end > d.from && d.policy.Due(d.log, now)
	if !due {
		l.until = d.ripe
		if d.log.Oldest > 0 && d.policy.LagMax < math.MaxInt64-d.log.Oldest {
			l.until = min(l.until, d.log.Oldest+d.policy.LagMax+1)
		}
		if d.lost {
			l.until = min(l.until, now+lookAgain.Milliseconds())
		}
		d.w.later[d.part.Ref] = min(l.until, now+min(lookAgain, time.Duration(extents)*lookPause).Milliseconds())
	}

	d.w.looked[d.part.Ref] = l
	return due, nil
}

// count adds an extent to the dirty part, which ends at the first that is too young.
// One without timestamps is as old as its upload, as a segment of Kafka is as old as its file.
func (d *dirty) count(ctx context.Context, x *index.Extent, now int64) (err error) {
	written := x.MaxTimestamp
	if stored := d.w.o.Tables.Stored; written < 0 && !x.Lost && d.policy.LagMin > 0 && x.FirstOffset < d.end && stored != nil {
		if written, err = stored(ctx, x); err != nil {
			return err
		}
	}

	d.lost = d.lost || x.Lost
	switch {
	case x.FirstOffset >= d.end:
	case !d.policy.Ripe(written, now):
		d.end = max(x.FirstOffset, d.from)
		d.ripe = written + min(d.policy.LagMin, math.MaxInt64-max(written, 0))
	default:
		d.log.Dirty += x.Bytes
		if x.MaxTimestamp > 0 && (d.log.Oldest <= 0 || x.MaxTimestamp < d.log.Oldest) {
			d.log.Oldest = x.MaxTimestamp
		}
	}
	return nil
}

func (n *newest) add(x *index.Extent, most int64) {
	if x.Lost {
		return
	}
	n.extents = append(n.extents, x)
	n.bytes += x.Bytes
	for len(n.extents) > 0 && n.bytes-n.extents[0].Bytes >= most {
		n.bytes -= n.extents[0].Bytes
		n.extents = n.extents[1:]
	}
}

// oldest returns the timestamp of the first dirty batch, which is in x. It is read once.
func (d *dirty) oldest(ctx context.Context, x *index.Extent) (int64, error) {
	if before, ok := d.w.looked[d.part.Ref]; ok && before.from == d.from && before.oldest >= 0 {
		return before.oldest, nil
	}

	batches, err := d.batches(ctx, x)
	if i := slices.IndexFunc(batches, func(r run) bool { return r.time >= 0 }); i >= 0 {
		return batches[i].time, err
	}
	return -1, err
}

// batches lists the dirty batches of an extent.
func (d *dirty) batches(ctx context.Context, x *index.Extent) (runs []run, err error) {
	if x.Lost {
		return nil, nil
	}
	err = d.w.o.Store.EachBatch(ctx, x, func(b batch.Batch) bool {
		r := run{offset: b.BaseOffset(), time: b.MaxTimestamp(), bytes: int64(len(b))}
		if b.IsControl() {
			r.time = -1
		}
		if b.LastOffset() >= d.from {
			runs = append(runs, r)
		}
		return true
	})
	return runs, err
}

// spare ends the round where the active segment could begin. It reads the extent in which that is,
// unless all that is dirty is spared.
func (d *dirty) spare(ctx context.Context, a active, last *newest, oldest int64) error {
	runs := make([]run, 0, len(last.extents)+1)
	for _, x := range last.extents {
		runs = append(runs, run{offset: x.FirstOffset, time: x.MaxTimestamp, bytes: x.Bytes})
	}
	if v := d.view; v.HotBytes > 0 {
		runs = append(runs, run{offset: v.TieredEnd, time: v.MaxTimestampTail, bytes: v.HotBytes})
	}

	i := a.first(runs)
	if i >= len(last.extents) {
		return nil
	}

	if runs[0].offset <= d.from && a.first(slices.Insert(slices.Clone(runs), 0, run{time: oldest})) == 0 {
		d.end = d.from
		return nil
	}

	batches, err := d.batches(ctx, last.extents[i])
	if err != nil {
		return err
	}

	for _, r := range runs[i:len(last.extents)] {
		if r.offset < d.end {
			d.log.Dirty -= r.bytes
		}
	}

	end := runs[i].offset
	rest := slices.Concat(batches, runs[i+1:])
	if len(batches) > 0 { // else the extent is lost
		first := min(a.first(rest), len(batches))
		for _, b := range batches[:first] {
			if b.offset < d.end {
				d.log.Dirty += b.bytes
			}
		}
		end = math.MaxInt64
		if first < len(rest) {
			end = rest[first].offset
		}
	}

	d.spared = end < d.end
	d.end = min(d.end, max(end, d.from))
	return nil
}
