package mirror

import (
	"context"
	"slices"
	"strconv"
	"time"
)

// lapse measures how long a record may have been in the source before it was copied.
//
// A cut-over compares the keys at its start. If its laptop then sleeps for two hours, and delete.retention.ms
// is one hour, a tombstone may have come and gone. Such a topic is compared again.
type lapse struct {
	// caughtUp is when the last round began that has copied everything.
	caughtUp time.Time
	longest  time.Duration
}

// noteWholeRound goes by the wall clock, since the monotonic one stops while the machine sleeps.
func (l *lapse) noteWholeRound(began time.Time) {
	if !l.caughtUp.IsZero() {
		l.longest = max(l.longest, time.Since(l.caughtUp))
	}
	l.caughtUp = began.Round(0)
}

// tombstoneMillis returns delete.retention.ms, or 0 if that is not known.
func (c config) tombstoneMillis() int64 {
	millis, _ := strconv.ParseInt(c.value("delete.retention.ms"), 10, 64)
	return millis
}

// compareLapsed compares the partitions whose tombstones the mirror may have missed since the first comparison.
func (m cuttingOver) compareLapsed(ctx context.Context, s *survey) {
	longest := m.lapse.longest
	isSafe := func(p *pair) bool { return !p.compacted || p.tombstoneMillis > longest.Milliseconds() }

	lapsed := slices.DeleteFunc(slices.Clone(s.pairs), isSafe)
	if len(lapsed) == 0 {
		return
	}

	m.say.line("comparing the keys of %s again: the copy was up to %v behind, which is more than their delete.retention.ms",
		count(len(lapsed), "compacted partition"), longest.Round(time.Millisecond))
	s.add(m.compareAll(ctx, s, lapsed), "comparing keys")
}
