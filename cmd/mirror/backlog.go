package mirror

// backlog has the ends that a run has first found in the source. Only what brings a copy nearer to
// those counts as progress: producers' new records would keep a run with lasting trouble going for ever.
type backlog map[place]int64

// caughtUp stands for the end of a partition whose copy has reached it.
const caughtUp = -1

// update takes the pairs of a round. It tells whether that has copied some of the backlog, and whether some is left.
func (b backlog) update(pairs []*pair) (shrinks, remains bool) {
	for _, p := range pairs {
		end, known := b[p.place()]
		if !known {
			end = p.from.end
		}
		shrinks = shrinks || p.grew && end != caughtUp

		if max(p.to.end, p.from.start) >= end {
			end = caughtUp
		}
		remains = remains || end != caughtUp
		b[p.place()] = end
	}
	return shrinks, remains
}
