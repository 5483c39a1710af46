package tiering

import (
	"context"

	"thermocline/tiering/format"
)

// lostEntry stands for a segment that a run lacks. By its timestamp, look-ups know whether the segment
// matters to them. Releases up to 0.3.0 have written -1 there, which therefore says nothing.
func lostEntry(row *format.SegmentRow) format.Extent {
	e := format.LostSegment(row.ID)
	e.MaxTimestamp = max(row.MaxTimestamp, 0)
	return e
}

// withLostTimes gives the entries of lost segments their timestamps where they have none, from the run's rows.
func (b *runBuilder) withLostTimes(ctx context.Context, run *format.RunRow, in entries) entries {
	var times map[format.SegmentID]int64
	note := func(row *format.SegmentRow) error {
		times[row.ID] = lostEntry(row).MaxTimestamp
		return nil
	}

	return func() (entry, error) {
		e, err := in()
		if err != nil || e.Partition != format.LostSegments || e.MaxTimestamp >= 0 {
			return e, err
		}

		if times == nil {
			times = map[format.SegmentID]int64{}
			err = eachRow(ctx, b.up.store, b.o.Cluster, run, note, func(*format.RunRow) error { return nil })
		}
		if ts, ok := times[e.Segment]; ok {
			e.MaxTimestamp = ts
		}
		return e, b.lost.judge(run.Key, err)
	}
}

// lacksLostTimes tells whether writing a fence's run again would give lost segments their timestamps.
// An inner run would only get another one above it.
func (b *runBuilder) lacksLostTimes(ctx context.Context, f *format.Fence, run *format.RunRow) bool {
	if f.Partition != format.LostSegments || f.MaxTimestamp >= 0 {
		return false
	}

	inner, err := b.isInner(ctx, run)
	return err == nil && !inner
}
