package compaction

import (
	"math"
	"slices"

	"thermocline/metadata/settings"
)

// run is a part of a log: a batch, an extent or the tail.
type run struct {
	offset int64
	time   int64 // its largest timestamp; negative if it has none
	bytes  int64
}

// active finds what Kafka's active segment could hold. Where Kafka would have rolled depends on a log's
// whole history, so this is all that lies within segment.ms and segment.bytes of the log's end.
type active struct {
	ms, bytes int64
	// rolled is the time up to which nothing is spared, since max.compaction.lag.ms has passed.
	rolled int64
}

// activeOf takes the timestamp of the first record that is not compacted.
func activeOf(t *settings.Topic, oldest, now int64) active {
	a := active{ms: min(t.SegmentMs, t.MaxCompactionLagMs), bytes: t.SegmentBytes, rolled: math.MinInt64}
	if overdue(t, oldest, now) {
		a.rolled = max(oldest+t.MaxCompactionLagMs, now-t.MaxCompactionLagMs)
	}
	return a
}

// overdue tells whether a record of that time has waited for longer than max.compaction.lag.ms.
func overdue(t *settings.Topic, at, now int64) bool { return at > 0 && at < now-t.MaxCompactionLagMs }

// first returns the index of the first run that the active segment could begin in; len(runs) if there
// is none. A run without a time counts as written with the next one that has one.
func (a active) first(runs []run) int {
	first := len(runs)
	after := int64(0)
	at := int64(-1)
	newest := int64(-1)

	for i, r := range slices.Backward(runs) {
		if after >= a.bytes {
			break
		}
		if r.time >= 0 {
			at = r.time
			newest = max(newest, r.time)
		}

		if newest-at <= a.ms && at > a.rolled {
			first = i
		}
		after += r.bytes
	}
	return first
}
