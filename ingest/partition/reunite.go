package partition

import (
	"cmp"
	"fmt"
	"slices"

	"thermocline/tiering/format"
)

// EpochMargin is by how much a partition's leader epoch leaps when it moves. Until all brokers
// know of the move, some tell clients an epoch that follows the elections of the former shard.
const EpochMargin = 1000

// revival is what Revive leaves for Reunite.
type revival struct {
	// late is the first number of a partition that only later segments told of; 0: there is none.
	late format.PartitionRef
	// abandoned are the transactions that were so before this revival.
	abandoned map[format.PartitionRef][]endedTransaction
}

// copyOf is a partition as one shard has it.
type copyOf struct {
	*part
	in *applied
}

// Reunite ends all moves between revived shards. Their states are of different moments, so that
// a partition or slot may be in two of them. Afterwards each is in one: in that which has most
// of its log, and else the best claim to it.
func Reunite(sets []*Set) {
	shards := map[uint32]*applied{}
	copies := map[Key][]copyOf{}
	for _, s := range sets {
		a := &s.applied
		shards[a.ids.shard] = a
		for _, p := range a.parts.where(func(*part) bool { return true }) {
			copies[p.state.key] = append(copies[p.state.key], copyOf{p, a})
		}
	}
	for _, all := range copies {
		living := slices.DeleteFunc(slices.Clone(all), func(c copyOf) bool { return c.state.standing == departed })
		if len(living) > 0 {
			slices.MinFunc(living, func(x, y copyOf) int {
				return cmp.Or(cmp.Compare(x.hole(shards), y.hole(shards)), cmp.Compare(y.state.logEnd, x.state.logEnd), claim{x.in, x.state.standing}.compare(claim{y.in, y.state.standing}, shards))
			}).prevail(all)
		}
	}
	owners := map[uint32]*applied{}
	for _, s := range sets {
		for slot, st := range s.applied.slots.byNumber {
			if o := owners[slot]; st.standing != departed && (o == nil || claim{&s.applied, st.standing}.compare(claim{o, o.slots.byNumber[slot].standing}, shards) < 0) {
				owners[slot] = &s.applied
			}
		}
	}
	for _, a := range shards {
		for slot := range a.slots.byNumber {
			if owners[slot] == a {
				a.slots.stand(slot, settled)
			} else {
				a.slots.stand(slot, departed)
				a.noteMove()
			}
		}
		a.moves = moves{used: a.moves.used}
	}
}

// claim is that of a shard to a partition or a slot. Both are judged alike, and so stay together.
type claim struct {
	of *applied
	is standing
}

// compare is negative if c is the better one.
func (c claim) compare(other claim, shards map[uint32]*applied) int {
	switch {
	case c.supersedes(other):
		return -1
	case other.supersedes(c):
		return 1
	}
	return cmp.Compare(c.rank(shards), other.rank(shards))
}

// supersedes tells that c comes of a freeze that the other's state is too old to know of.
func (c claim) supersedes(other claim) bool {
	source, m := other.of.ids.shard, &c.of.moves
	return m.took[source] > other.of.moves.last && (c.is == settled || c.is == arriving && m.in.Shard == source)
}

// rank is lower for the better claim. Of two that were adopted, one may have been kept by its source.
func (c claim) rank(shards map[uint32]*applied) standing {
	in := c.of.moves.in
	if source := shards[in.Shard]; c.is == arriving && (source == nil || source.moves.gave[c.of.ids.shard] != in.Number) {
		return departed
	}
	return c.is
}

// hole counts the offsets that c borrows and its lenders lack: a restore to a point in time may
// have a move's source from before the freeze, and its target from after it.
func (c copyOf) hole(shards map[uint32]*applied) (offsets int64) {
	for _, l := range c.state.loans {
		if lender := shards[l.Shard]; lender != nil && lender.parts.byRef[l.Ref] != nil {
			offsets += max(l.End-lender.parts.byRef[l.Ref].state.logEnd, 0)
		}
	}
	return offsets
}

// prevail makes c the partition. Other copies lend it their records, or go.
func (c copyOf) prevail(all []copyOf) {
	st := c.own(c.in.parts.gen)
	st.standing = settled
	slices.SortStableFunc(all, func(x, y copyOf) int { return cmp.Compare(x.state.standing, y.state.standing) }) // the latest stay first
	for _, o := range all {
		if o.part == c.part {
			continue
		}
		c.in.noteMove()
		o.in.noteMove()
		if late := c.in.revival.late; late != 0 && st.ref >= late && o.state.standing != arriving && o.state.logEnd == st.logStart && len(st.loans) == 0 {
			c.succeed(o)
		}
	}
	for _, o := range all {
		switch {
		case o.part == c.part || o.state.standing == departed:
		case o.state.standing == arriving:
			o.in.remove(o.part)
		default:
			o.in.lend(o.part, c.in.ids.shard, st.epochBase)
		}
	}
}

// succeed puts the log of a former shard before that of a partition that arrived after its own
// shard's snapshot. What became of transactions that were open then, its own segments have told.
func (c copyOf) succeed(former copyOf) {
	st, was := c.state, former.state
	own := st.cold.bytes
	st.logStart, st.loans, st.cold = was.logStart, former.in.loansOf(former.part), was.cold
	st.cold.bytes += own
	st.epochBase = stepped(was.epochBase, max(int64(former.in.term)-int64(c.in.term), 0)+EpochMargin)
	for _, e := range former.in.revival.abandoned[was.ref] {
		c.in.abort(c.part, e.producer, e.first, e.marker)
	}
}

// noteMove has the state written in the version that holds moves, which holds transactions too.
func (a *applied) noteMove() { a.moves.used, a.transactional, a.clock.wall = true, true, false }

// giveWay drops the copy of a move that failed, where later segments tell of one that did not.
func (a *applied) giveWay(k Key) {
	if p := a.parts.byKey[k]; p != nil && p.state.standing == arriving {
		a.remove(p)
	}
}

// Concede makes up, in a revived state, for the Freeze and the Decide of a move that the shard has
// lost and whose target serves keys and slots. What follows a decision then takes its course.
func Concede(source, target *Set, keys []Key, slots []uint32) error {
	a, theirs := &source.applied, &target.applied
	move := Transfer{theirs.ids.shard, theirs.moves.took[a.ids.shard]}
	if move.Number <= a.moves.gave[move.Shard] {
		return fmt.Errorf("shard %d has adopted nothing more than shard %d has given: %w", move.Shard, a.ids.shard, ErrInvalidCommand)
	}
	if a.moves.out != move {
		step := theirs.parts.byKey[keys[0]].state.epochBase - a.parts.byKey[keys[0]].state.epochBase
		if _, err := (&Freeze{To: move.Shard, EpochStep: step, Keys: keys, Slots: slots}).apply(&source.stateMachine); err != nil {
			return err
		}
		a.moves.last, a.moves.out = max(a.moves.last, move.Number), move
	}
	a.noteMove()
	_, err := (&Decide{Transfer: move, Give: true}).apply(&source.stateMachine)
	return err
}

// Disown drops a partition that a revived state knows from later segments alone, and tells whether
// it was such a one. Without the Adopt it lacks its past, and would keep the source's copy out.
func Disown(s *Set, k Key) bool {
	a := &s.applied
	p := a.parts.byKey[k]
	late := p != nil && a.revival.late != 0 && p.state.ref >= a.revival.late
	if late {
		a.remove(p)
	}
	return late
}
