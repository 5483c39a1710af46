package mirror

import "slices"

// backlog has the ends that a run has first found in the source. Once all copies have reached those, nothing counts
// as progress any more: producers' new records would keep a run with lasting trouble going for ever.
type backlog map[place]int64

// caughtUp stands for the end of a partition whose copy has reached it.
const caughtUp = -1

// update takes the pairs of a round, and tells whether some of the backlog was left when that began.
func (b backlog) update(pairs []*pair) (wasLeft bool) {
	for _, p := range pairs {
		end, known := b[p.place()]
		if !known {
			end = p.from.end
		}
		wasLeft = wasLeft || end != caughtUp

		if max(p.to.end, p.from.start) >= end {
			end = caughtUp
		}
		b[p.place()] = end
	}
	return wasLeft
}

// postponeNewRecords marks the pairs that lack only newer records, while any has some of the backlog left.
// Their producers could take all of a slow link.
func (b backlog) postponeNewRecords(pairs []*pair) {
	isLeft := slices.ContainsFunc(pairs, func(p *pair) bool { return b[p.place()] != caughtUp && p.lag() > 0 })

	for _, p := range pairs {
		p.postponed = isLeft && b[p.place()] == caughtUp && p.lag() > 0
	}
}
