package mirror

import (
	"cmp"
	"math"
	"slices"
)

// lightBytes is so little of a fetch that a partition need not wait for its next turn.
const lightBytes = fetchBytes / 16

// waits has the partitions that the last round has left behind, and for how many rounds each has got nothing.
// A fetch goes to the first partitions that have records. With 100 behind and 10 fetches in a round, a fixed order
// would let the last 90 wait until the first ten have caught up.
type waits map[place]int

// inTurn returns the pairs in the order of their turns. Those that have kept up come first, since they take
// little of a fetch. Then come those that have waited longest. Of equals, the one with fewer records to copy is first.
func (w waits) inTurn(pairs []*pair) []*pair {
	urgency := func(p *pair) int {
		rounds, wasBehind := w[p.place()]
		switch {
		case p.to.end >= p.from.end:
			return -1
		case !wasBehind:
			return math.MaxInt
		}
		return rounds
	}

	return slices.SortedStableFunc(slices.Values(pairs), func(a, b *pair) int {
		return cmp.Or(cmp.Compare(urgency(b), urgency(a)), cmp.Compare(a.from.end-a.to.end, b.from.end-b.to.end))
	})
}

// after returns the waits once a round has ended.
func (w waits) after(pairs []*pair) waits {
	next := waits{}
	for _, p := range pairs {
		switch {
		case p.to.end >= p.from.end:
		case p.grew && p.copiedBytes < lightBytes: // Kafka sends only one segment of a partition at a time.
		case p.grew:
			next[p.place()] = 0
		default:
			next[p.place()] = w[p.place()] + 1
		}
	}
	return next
}

// warnOfExpired names records that have left the source since the copy was last extended. No later check finds
// them, since neither cluster has them. But a group that has moved already would have got them from the source.
func (m *mirror) warnOfExpired(pairs []*pair) {
	overtaken := slices.DeleteFunc(slices.Clone(pairs), func(p *pair) bool { return p.to.end == 0 || p.to.end >= p.from.start })
	if len(overtaken) == 0 {
		return
	}

	first := overtaken[0]
	m.say.once("warning: the source has deleted records of %s before they were copied, as in %v from offset %d on. A group that already reads in the target may miss them",
		count(len(overtaken), "partition"), first, first.to.end)
}
