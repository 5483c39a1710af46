package retention

import (
	"context"
	"errors"
	"math"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// never is when a batch without a limit is too old.
const never = math.MaxInt64

// table is the result of Options.Reached.
type table struct {
	// reached, unless nil, tells a partition's first offset that waits for it.
	reached func(partition int32) int64
	since   int64
}

// look finds out where one partition's log is to begin.
type look struct {
	store  Store
	limits Limits
	now    int64 // Unix ms
	view   *partition.View
	// measure: sum up what the store has. unmeasured: the state does not know it for
	// sure, until a move of the log start tells, be it to where it is.
	measure, unmeasured bool
	table
	// hole, unless nil, stays in the log.
	hole *hole
	// expired is the offset of a record that is known to be too old. Nothing before it holds the log.
	expired int64

	// start is where the log is to begin. From there on it has bytes, of which the
	// next to go by size are next, and the next to go by age at due (Unix ms).
	start, bytes, next, due int64
	// freed is that of partition.LogStart.
	freed int64
	// lost: before start lies what cannot be read now, and nobody knows how old it is. It goes
	// with what follows it. lostYoung: that has not been in the store for long enough.
	lost, lostYoung bool
	// beforeLost is where the log may begin then, and freedBeforeLost what that frees.
	beforeLost, freedBeforeLost int64
}

// run finds the start, and takes it back to the end of the last record that goes.
func (l *look) run(ctx context.Context) error {
	again := *l
	if err := l.findStart(ctx); err != nil || l.lost {
		return err
	}

	h, err := l.holeBeforeStart(ctx)
	if h == nil || err != nil {
		return err
	}

	again.hole = h
	if err := again.findStart(ctx); err != nil {
		return err
	}

	// The next look is due when it would be without the hole.
	h.bytes, h.last = again.bytes-l.bytes, l.start == l.view.HW
	again.start, again.due, again.next = min(again.start, h.from), l.due, l.next
	*l = again
	return nil
}

// findStart looks at the store, then at the tail.
func (l *look) findStart(ctx context.Context) error {
	v := l.view
	l.start, l.bytes, l.due = v.LogStart, v.HotBytes, never
	kept := false
	if v.LogStart < v.TieredEnd {
		var err error
		if kept, err = l.extents(ctx); err != nil {
			return err
		}
	}
	if !kept {
		l.start, l.freed = max(v.LogStart, v.TieredEnd), v.ColdBytes
		// Only a mirror writes holes into the tail, and they are found in the store.
		if mayHideHoles := l.limits.MirrorEnded > 0 && v.MayHaveGaps(); l.reached == nil && !mayHideHoles {
			l.tail()
		} else {
			l.due = l.now
		}
	}
	if l.lost {
		l.start, l.freed, l.due = max(v.LogStart, l.beforeLost), l.freedBeforeLost, min(l.due, l.now)
	}
	return nil
}

// extents passes over what is to go of the store; kept is false if that is all.
func (l *look) extents(ctx context.Context) (kept bool, err error) {
	v := l.view
	p := l.stored()
	cold := v.ColdBytes
	// A purge shortens the extent in which the log begins, and the state does not hear of that.
	if err := l.store.EachExtent(ctx, p, p.LogStart, func(x *index.Extent) bool {
		l.measure = l.measure || x.Merged() && x.FirstOffset < p.LogStart
		return false
	}); err != nil {
		return false, err
	}
	if l.measure {
		cold = 0
		if err := l.store.EachExtent(ctx, p, p.LogStart, func(x *index.Extent) bool { cold += x.Bytes; return true }); err != nil {
			return false, err
		}
	}
	l.bytes += cold
	held, err := l.held(ctx, p)
	if err != nil {
		return false, err
	}
	var inside error
	err = l.store.EachExtent(ctx, p, p.LogStart, func(x *index.Extent) bool {
		if x.Lost {
			if !l.lost && x.FirstOffset > p.LogStart {
				l.beforeLost, l.freedBeforeLost = x.FirstOffset, v.ColdBytes-cold
			}
			l.lost = true
			return true
		}
		first := x.FirstOffset
		if x.FirstOffset >= held {
			first, kept, l.due = held, true, l.now
		} else if l.hole != nil && x.FirstOffset >= l.hole.extent {
			first, kept = l.hole.from, true
		} else if l.tooMuch(x.Bytes) {
			l.lost, l.lostYoung = false, false
		} else {
			first, kept, inside = l.inside(ctx, x)
			if !kept && inside == nil {
				inside = l.ageLost(ctx, x)
			}
		}
		if kept {
			l.start, l.next = max(l.start, first), x.Bytes
		} else if inside == nil {
			l.bytes -= x.Bytes
			cold -= x.Bytes
		}
		return !kept && inside == nil
	})
	l.freed = v.ColdBytes - cold
	return kept, errors.Join(err, inside)
}

func (l *look) stored() index.Partition {
	v := l.view
	p := index.Partition{Manifest: v.Manifest, Ref: v.Ref, LogStart: v.LogStart, TieredEnd: v.TieredEnd, Loans: v.Loans, Unlisted: true}
	p.Lenders = map[uint32]*format.Manifest{} // one may compact between the measuring and the cutting
	return p
}

// held returns where the first extent begins that stays for a table, or never. If compaction has emptied the offsets
// between the table and that extent, they stay too: a table takes those below the log start for records that it has missed.
func (l *look) held(ctx context.Context, p index.Partition) (offset int64, _ error) {
	offset = never
	if l.reached == nil {
		return offset, nil
	}
	from := max(p.LogStart, l.reached(l.view.Key.Partition))
	if from >= p.TieredEnd {
		return offset, nil
	}

	var failed error
	limit := from
	err := l.store.EachExtent(ctx, p, from, func(x *index.Extent) bool {
		if x.Lost {
			return true
		}

		var stored int64
		stored, failed = l.store.Stored(ctx, x)
		if stored == 0 || l.now-stored-waitMax <= max(l.limits.Age, 0) || l.now-waitMax <= l.since {
			offset = min(x.FirstOffset, limit)
		}
		limit = never // The table has been waited for long enough up to here.
		return failed == nil && offset == never
	})
	return offset, errors.Join(err, failed)
}

// inside finds the first batch of an extent that stays; false if none does.
func (l *look) inside(ctx context.Context, x *index.Extent) (first int64, kept bool, err error) {
	if l.limits.Age < 0 {
		return x.FirstOffset, true, nil
	}
	if l.dated(x.MaxTimestamp) && l.tooOld(x.MaxTimestamp) {
		return 0, false, nil
	}
	rest := x.MaxTimestamp // the time of batches that have none of their own
	if !l.dated(rest) {
		if rest, err = l.store.Stored(ctx, x); err != nil {
			return 0, false, err
		}
		if rest == 0 {
			l.lost = true
			return 0, false, nil
		}
		rest = max(rest, l.limits.MirrorEnded)
		// The extent in which the log begins may have nothing but the headers that a purge has left.
		if x.MaxTimestamp < 0 && x.FirstOffset >= l.view.LogStart { // so are all of its batches
			if l.due = l.end(rest); l.tooOld(rest) {
				return x.FirstOffset, false, nil
			}
			return l.unlessExpiredFollows(ctx, x.FirstOffset)
		}
	}
	first = x.FirstOffset
	sound := false
	markers := int64(never) // where those begin that follow the last expired record
	err = l.store.EachBatch(ctx, x, func(b batch.Batch) bool {
		sound = true
		if b.LastOffset() < l.view.LogStart || b.Count() == 0 && l.mayHaveHoles() {
			return true
		}
		t := b.MaxTimestamp()
		if b.IsControl() || !l.dated(t) {
			t = rest
		}

		switch {
		case l.tooOld(t):
			markers = never
		case b.IsControl(): // It stays unless an expired record follows.
			markers = min(markers, b.BaseOffset())
		default:
			first, kept, l.due = min(markers, b.BaseOffset()), true, l.end(t)
		}
		return !kept
	})
	if err == nil && !kept && markers != never {
		l.due = l.end(rest)
		return l.unlessExpiredFollows(ctx, markers)
	}
	if err == nil && !sound && !l.tooOld(rest) { // it may come back
		l.due, kept = l.end(rest), true
	}
	return first, kept, err
}

// ageLost lets what is lost go with an expired extent behind it, if that came into the store long enough ago.
// Its timestamps prove nothing: a late record is too old at once, and may follow young ones.
func (l *look) ageLost(ctx context.Context, x *index.Extent) error {
	if !l.lost || l.lostYoung {
		return nil
	}

	stored, err := l.store.Stored(ctx, x)
	if err == nil && stored != 0 {
		l.lost = !l.tooOld(stored + l.ahead())
		l.lostYoung = l.lost
	}
	return err
}

// tailBytes is how much of the tail is looked at with one call.
const tailBytes = 4 << 20

// tail passes over what is to go of the tail.
func (l *look) tail() {
	v := l.view
	rows := make([]partition.TailRef, 0, 64)
	for l.start < v.HW {
		if rows = v.Tail(l.start, tailBytes, true, v.HW, rows[:0]); len(rows) == 0 {
			return
		}
		for i := range rows {
			r := &rows[i]
			t := r.MaxTimestamp
			if !l.dated(t) {
				t = l.now
			}
			if !l.tooOld(t) && !l.tooMuch(int64(r.Len)) {
				l.due, l.next = l.end(t), int64(r.Len)
				return
			}
			l.lost = l.lost && !l.tooMuch(int64(r.Len))
			l.bytes -= int64(r.Len)
			l.start = r.Last + 1
		}
	}
}

// tooMuch tells whether enough stays without the oldest bytes.
func (l *look) tooMuch(oldest int64) bool {
	return l.limits.Bytes >= 0 && l.bytes-oldest >= l.limits.Bytes
}

// dated tells whether a timestamp says how old a batch is.
func (l *look) dated(t int64) bool { return t >= 0 && t <= l.now+l.ahead() }

// ahead is how far a timestamp that counts may be ahead of the clock.
func (l *look) ahead() int64 {
	if l.limits.Ahead >= 0 {
		return min(aheadMax, l.limits.Ahead)
	}
	return aheadMax
}

// tooOld is Kafka's comparison.
func (l *look) tooOld(t int64) bool { return l.limits.Age >= 0 && l.now-t > l.limits.Age }

// end is the first millisecond in which what has this time is too old.
func (l *look) end(t int64) int64 {
	if l.limits.Age < 0 || t > never-l.limits.Age-1 {
		return never
	}
	return t + l.limits.Age + 1
}
