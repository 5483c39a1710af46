package mirror

import (
	"cmp"
	"slices"
)

// waits counts the rounds in a row in which a partition was behind, and got nothing. A fetch goes to the first
// partitions that have records. With 100 behind and 10 fetches in a round, the last 90 would wait until the first ten have caught up.
type waits map[place]int

// longestFirst returns the pairs in the order of their turns.
func (w waits) longestFirst(pairs []*pair) []*pair {
	return slices.SortedStableFunc(slices.Values(pairs), func(a, b *pair) int { return cmp.Compare(w[b.place()], w[a.place()]) })
}

// after returns the waits once a round has ended.
func (w waits) after(pairs []*pair) waits {
	next := waits{}
	for _, p := range pairs {
		if !p.grew && p.to.end < p.from.end {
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
	m.say.once("warning: the source has deleted records of %s before they were copied, such as the offsets %d to %d of %v. A group that already reads in the target misses them",
		count(len(overtaken), "partition"), first.to.end, first.from.start-1, first)
}
