package partition

import (
	"cmp"
	"maps"
	"slices"

	"thermocline/metadata"
	"thermocline/tiering/format"
)

// EpochMargin is by how much a partition's leader epoch leaps when it moves. Until all brokers
// know of the move, some tell clients an epoch that follows the elections of the former shard.
const EpochMargin = 1000

// revival is what Revive leaves for Reunite.
type revival struct {
	// late is the first number of a partition that only later segments told of; 0: there is none.
	late format.PartitionRef
	// ownTerm is Beginning.OwnTerm. Those of two shards tell by how much a move between them has raised an epoch base.
	ownTerm uint64
	// abandoned are the transactions that were so before this revival. A late partition takes them over from its former shard.
	abandoned map[Key][]endedTransaction
	// firstAborted is where the earliest transaction begins that this revival has aborted.
	firstAborted map[format.PartitionRef]int64
	// displaced have left the shard since its state, as later segments show in which they are back.
	displaced []*part
	// finished is as of the state's own segments. The revival itself forgets producers, and ends their transactions.
	finished []finishedTransaction
}

// finishedTransaction is a producer's last one in a partition that has ended before the tail.
type finishedTransaction struct {
	in       *part
	producer int64
	number   uint64
}

// copyOf is a partition as one shard has it.
type copyOf struct {
	*part
	in *applied
}

// Reunite ends all moves between revived shards. Their states are of different moments, so that
// a partition or slot may be in two of them. Afterwards each is in one: in that which has most
// of its log without a gap, and else the best claim to it. What lies beyond a gap is dropped.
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
			gaps := link(all)
			slices.MinFunc(living, func(x, y copyOf) int {
				return cmp.Or(cmp.Compare(gaps[x.part]+x.hole(shards), gaps[y.part]+y.hole(shards)), cmp.Compare(y.state.logEnd, x.state.logEnd), claim{x.in, x.state.standing}.compare(claim{y.in, y.state.standing}, shards))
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

// late tells that only later segments have told of c: it knows nothing of what came before them.
func (c copyOf) late() bool { return c.in.revival.late != 0 && c.state.ref >= c.in.revival.late }

// gaveTo tells whether c's log is known to have ended with a move to a shard.
func (c copyOf) gaveTo(shard uint32) bool {
	return c.state.standing == departed && c.state.heir == shard || c.state.standing == given && c.in.moves.out.Shard == shard
}

// link puts before each late copy of a partition the copy whose log it continues. For those that
// continue none, it returns how many offsets are missing before them.
func link(all []copyOf) map[*part]int64 {
	gaps := map[*part]int64{}
	slices.SortStableFunc(all, func(x, y copyOf) int { return cmp.Compare(x.state.logStart, y.state.logStart) })
	for _, c := range all {
		if !c.late() || len(c.state.loans) > 0 {
			continue
		}
		before := slices.DeleteFunc(slices.Clone(all), func(o copyOf) bool {
			return o.part == c.part || o.state.standing == arriving || o.state.logEnd > c.state.logStart
		})
		if len(before) == 0 {
			continue
		}
		former := slices.MinFunc(before, func(x, y copyOf) int {
			return cmp.Or(cmp.Compare(y.state.logEnd, x.state.logEnd), cmp.Compare(x.state.standing, y.state.standing)) // the latest stay
		})
		switch gap := c.state.logStart - former.state.logEnd; {
		case gap == 0:
			gaps[c.part] = gaps[former.part]
			c.succeed(former)
		case !former.gaveTo(c.in.ids.shard): // else those records were c's, and deleted before their upload
			gaps[c.part] = gaps[former.part] + gap
		}
	}
	return gaps
}

// prevail makes c the partition. Other copies lend it their records, or go.
func (c copyOf) prevail(all []copyOf) {
	st := c.own(c.in.parts.gen)
	st.standing = settled
	if len(all) > 1 {
		for _, o := range all {
			o.in.noteMove()
		}
	}
	// Segments do not tell of share groups, which would then begin anew at the log's end.
	if i := slices.IndexFunc(all, func(o copyOf) bool { return len(o.state.shares) > 0 }); i >= 0 && c.late() {
		c.in.parts.setShares(c.part, all[i].state.shares.carried(st.logEnd))
	}
	for _, o := range all {
		switch {
		case o.part == c.part || o.state.standing == departed:
		case o.state.standing == arriving || o.late() && o.state.logEnd > st.logEnd:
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
	st.epochBase = stepped(was.epochBase, max(int64(former.in.revival.ownTerm)-int64(c.in.revival.ownTerm), 0)+EpochMargin)

	if abandoned := former.in.revival.abandoned[was.key]; len(abandoned) > 0 {
		c.in.abort(c.part, abandoned...)
		c.in.revival.abandoned[st.key] = abandoned
	}
}

// noteMove has the state written in the version that holds moves, which holds transactions too.
func (a *applied) noteMove() { a.moves.used, a.transactional, a.clock.wall = true, true, false }

// giveWay makes room for a partition that later segments tell of: the copy of a move that failed
// goes, and one that was given away before it came back departs.
func (a *applied) giveWay(k Key) {
	switch p := a.parts.byKey[k]; {
	case p == nil:
	case p.state.standing == arriving:
		a.remove(p)
	case p.state.standing == given:
		a.lend(p, a.moves.out.Shard, a.baseInTarget(p))
	default: // later segments may have more of it, so it departs when they are adopted
		delete(a.parts.byKey, k)
		a.revival.displaced = append(a.revival.displaced, p)
	}
}

// lendDisplaced has the partitions depart that giveWay has set aside. Where they went is not known.
func (a *applied) lendDisplaced() {
	for _, p := range a.revival.displaced {
		back := a.parts.byKey[p.state.key]
		a.noteMove()
		a.lend(p, 0, p.state.epochBase)
		a.parts.byKey[p.state.key] = back
	}
}

// Intent is a move that its source is about to freeze. It is kept outside both shards, so that
// one which loses the end of its log still knows what it may have given away, or been given.
type Intent struct {
	From uint32
	// Number is the one that the Freeze will get.
	Number uint64
	Freeze
}

// Intend returns the intent of the shard's next Freeze.
func (m Moves) Intend(f Freeze) *Intent {
	m.s.mu.RLock()
	defer m.s.mu.RUnlock()
	return &Intent{From: m.s.applied.ids.shard, Number: m.s.applied.moves.last + 1, Freeze: f}
}

// Lacks tells whether a move was meant for the shard, and is not adopted.
func (m Moves) Lacks(in *Intent) bool {
	return in.To == m.s.opt.Shard && in.Number > m.now().took[in.From]
}

// Resume readies a state that is not in use, and may have lost later entries, for the moves that
// those may have had. intents are the newest one of each shard; rows returns nil for unknown topics.
//
// What the shard may have given away is frozen, and InDoubt. What it may have been given is left to
// the source, which has it whole; disowned are those of which it had uploaded records.
func (m Moves) Resume(intents []*Intent, rows func(metadata.TopicID) *metadata.Topic) (disowned []Bounds) {
	a, offered := &m.s.applied, map[Key]bool{}
	for _, in := range intents {
		switch {
		case in.From == a.ids.shard && in.Number > a.moves.last:
			a.refreeze(in)
		case m.Lacks(in):
			a.awaitSlots(in.Slots)
			for _, k := range in.Keys {
				offered[k] = true
			}
		}
	}
	// Rows name a target only once it has stored its copy. They may be too old to know the topic, and
	// an intent may be gone when a shard is rebuilt twice from one snapshot: so both are asked.
	disowned = a.disown(func(k Key) bool {
		t := rows(k.Topic)
		return offered[k] || t != nil && int(k.Partition) < len(t.Shards) && uint32(t.Stored().Shards[k.Partition]) != a.ids.shard
	})
	if a.moves.undecided() {
		a.moves.last = max(a.moves.last, a.moves.out.Number+1)
	}
	return disowned
}

// refreeze makes up for a Freeze that may be lost, as far as its partitions are still here.
func (a *applied) refreeze(in *Intent) {
	f := in.Freeze
	f.Keys = slices.DeleteFunc(slices.Clone(f.Keys), func(k Key) bool { return !a.parts.byKey[k].movable() })
	f.Slots = slices.DeleteFunc(slices.Clone(f.Slots), func(slot uint32) bool { return a.slots.writable(slot) != nil })
	a.noteMove()
	if a.moves.last = in.Number; len(f.Keys) > 0 && a.moves.out.Number == 0 {
		a.beginMove(&f)
	}
}

// disown drops the partitions of other shards that only later segments have told of. They lack their
// past, and would keep the source's copy out.
func (a *applied) disown(foreign func(Key) bool) (dropped []Bounds) {
	late := a.revival.late
	for _, p := range a.parts.where(func(p *part) bool { return late != 0 && p.state.ref >= late && foreign(p.state.key) }) {
		dropped = append(dropped, Bounds{Key: p.state.key, Topic: p.topic.cur.name, LogStart: p.state.logStart, LogEnd: p.state.logEnd})
		a.remove(p)
	}
	return dropped
}

// awaitSlots keeps slots from beginning empty, to which brokers may still send their clients.
func (a *applied) awaitSlots(slots []uint32) {
	a.noteMove()
	for _, slot := range slots {
		if _, known := a.slots.byNumber[slot]; !known {
			a.slots.stand(slot, departed)
		}
	}
}

func (m *moves) undecided() bool { return m.out.Number != 0 && m.gave[m.out.Shard] != m.out.Number }

// inDoubt: only Resume skips a number, and that is how an image keeps the doubt.
func (m *moves) inDoubt() bool { return m.undecided() && m.out.Number < m.last }

// InDoubt tells that the decision about what is frozen may have been lost (Resume). Then the shard
// may neither keep nor show it before the target has said that it does not serve it.
func (m Moves) InDoubt() bool {
	now := m.now()
	return now.inDoubt()
}

// Equal tells whether two states of a shard have come equally far in all moves.
func (m Moves) Equal(other Moves) bool {
	x, y := m.now(), other.now()
	return x.last == y.last && x.out == y.out && x.in == y.in && maps.Equal(x.gave, y.gave) && maps.Equal(x.took, y.took)
}

func (m Moves) now() moves {
	m.s.mu.RLock()
	defer m.s.mu.RUnlock()
	return m.s.applied.moves
}
