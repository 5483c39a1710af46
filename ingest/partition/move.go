package partition

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"thermocline/metadata"
	"thermocline/tiering/format"
)

// ErrMoving: the partition or slot is on its way to or from another shard, or has gone there.
var ErrMoving = errors.New("partition: is moving to another shard")

const (
	// MaxParcel bounds the state that one move carries, in bytes.
	MaxParcel = 32 << 20
	// MaxLoans bounds the former shards in whose objects a partition's records lie.
	MaxLoans = 1024
)

// The commands of a move; the package comment tells how they go together.
type (
	// Freeze ends all changes of up to MaxMoves partitions, and of coordinator slots, until a
	// Decide. One move leaves a shard at a time. Result: uint64, the move's number.
	Freeze struct {
		To uint32
		// EpochStep is added to the partitions' epoch bases in the target.
		EpochStep int32
		Keys      []Key
		Slots     []uint32
	}
	// Adopt takes in a copy of what another shard has frozen. Nobody sees it before a Conclude.
	// One move arrives at a time, and none twice. Result: nil.
	Adopt struct {
		Transfer
		Parcel []byte // of Moves.Parcel
	}
	// Decide ends a freeze for good: the shard gives all of it away, or goes on with it. Of a
	// move that is decided it changes nothing. Result: bool, whether the move was given.
	Decide struct {
		Transfer
		Give bool
	}
	// Conclude carries out in the target what the source has decided. Result: bool, whether
	// the move has ever been adopted.
	Conclude struct {
		Transfer
		Given bool
	}
	// Depart drops the source's copy of what it has given, but for what it lends. Until then
	// a restore can take that copy, and no other move leaves the shard. Result: nil.
	Depart struct{ Transfer }
	// ForgetTopic drops all that the shard has of a deleted topic, also what is moving or
	// lent. Result: nil.
	ForgetTopic struct{ Topic metadata.TopicID }
)

// Transfer names a move: by the shard at its other end, and the number that its source gave it,
// from 1 on. The zero Transfer is none.
type Transfer struct {
	Shard  uint32
	Number uint64
}

// standing is what a partition or a slot is to its shard.
type standing uint8

const (
	settled  standing = iota
	leaving           // frozen: it is read, and not changed
	arriving          // adopted: it is neither
	given             // decided: it is neither, and still whole
	departed          // gone: of a partition, what it has in the store is still kept
)

// frozen tells what is on its way out, and must stay as its parcel has it.
func (s standing) frozen() bool { return s == leaving || s == given }

// moves is what a shard remembers of moves. Its maps are replaced, never changed: images share them.
type moves struct {
	last      uint64 // number of the newest freeze; above that of out if that is in doubt
	out, in   Transfer
	epochStep int32 // of out
	// By the other shard, the number of the last move that was given to it, and adopted from it.
	gave, took map[uint32]uint64
	// used: the shard has taken part in one.
	used bool
}

func noted(m map[uint32]uint64, t Transfer) map[uint32]uint64 {
	next := maps.Collect(maps.All(m))
	next[t.Shard] = t.Number
	return next
}

// moveCommand is one of the commands above.
type moveCommand interface {
	append(b []byte) ([]byte, itemKind)
	apply(s *stateMachine) (any, error)
}

func (c *Freeze) apply(s *stateMachine) (any, error) {
	a := &s.applied
	if a.moves.out != (Transfer{}) {
		return nil, fmt.Errorf("freeze: move %d is not over: %w", a.moves.out.Number, ErrMoving)
	}
	for _, k := range c.Keys {
		if !a.parts.byKey[k].movable() {
			return nil, fmt.Errorf("freeze partition %x/%d: it is not here, or has moved too often: %w", k.Topic, k.Partition, ErrMoving)
		}
	}
	for _, slot := range c.Slots {
		if err := a.slots.writable(slot); err != nil {
			return nil, err
		}
	}
	a.moves.last++
	a.beginMove(c)
	return a.moves.last, nil
}

// movable tells whether there is such a partition, and it can be frozen.
func (p *part) movable() bool {
	return p != nil && p.state.standing == settled && len(p.state.loans) < MaxLoans
}

// beginMove freezes, under the newest number.
func (a *applied) beginMove(c *Freeze) {
	for _, k := range c.Keys {
		a.parts.byKey[k].own(a.parts.gen).standing = leaving
	}
	for _, slot := range c.Slots {
		a.slots.stand(slot, leaving)
	}
	a.moves.out, a.moves.epochStep = Transfer{c.To, a.moves.last}, c.EpochStep
}

func (c *Decide) apply(s *stateMachine) (any, error) {
	a := &s.applied
	if gave := a.moves.gave[c.Shard] == c.Number; gave || c.Transfer != a.moves.out {
		return gave, nil
	}
	frozen, next := a.parts.standing(leaving), settled
	if c.Give && sealed(frozen) {
		next, a.moves.gave = given, noted(a.moves.gave, c.Transfer)
	} else {
		a.moves.out, a.moves.epochStep = Transfer{}, 0
	}
	for _, p := range frozen {
		s.changes.touch(p)
		p.own(a.parts.gen).standing = next
	}
	a.slots.turn(leaving, next)
	return next == given, nil
}

func sealed(parts []*part) bool {
	return !slices.ContainsFunc(parts, func(p *part) bool { return p.state.tail.rows > 0 })
}

func (c *Depart) apply(s *stateMachine) (any, error) {
	a := &s.applied
	if c.Transfer != a.moves.out || a.moves.gave[c.Shard] != c.Number {
		return nil, nil
	}
	for _, p := range a.parts.standing(given) {
		a.lend(p, c.Shard, a.baseInTarget(p))
	}
	a.slots.turn(given, departed)
	a.moves.out, a.moves.epochStep = Transfer{}, 0
	return nil, nil
}

// baseInTarget is the epoch base that a frozen partition gets.
func (a *applied) baseInTarget(p *part) int32 {
	return stepped(p.state.epochBase, int64(a.moves.epochStep))
}

// stepped is an epoch base in another shard. It is never 0, which rows do not tell from none.
func stepped(base int32, step int64) int32 {
	return int32(min(max(int64(base)+step, 1), math.MaxInt32))
}

// lend makes of a partition without a tail what stays of it when it has gone to heir, with
// that epoch base. What stayed of it earlier and lends nothing any more goes.
func (a *applied) lend(p *part, heir uint32, base int32) {
	a.expiry.drop(p)
	a.parts.setShares(p, nil)
	st := p.own(a.parts.gen)
	st.standing, st.heir, st.epochBase = departed, heir, base
	st.producers, st.transactions, st.epochs, p.producerAt = producers{}, nil, nil, nil
	delete(a.parts.byKey, st.key)
	for _, old := range slices.Clone(a.parts.lent[st.key]) {
		if old.state.logStart == old.state.logEnd {
			a.parts.drop(old)
		}
	}
	a.parts.lent[st.key] = append(a.parts.lent[st.key], p)
}

func (c *Adopt) apply(s *stateMachine) (any, error) {
	a, parcel := &s.applied, newApplied(c.Shard)
	if a.moves.in != (Transfer{}) || c.Number <= a.moves.took[c.Shard] {
		return nil, fmt.Errorf("adopt move %d of shard %d: it has come before, or another one is here: %w", c.Number, c.Shard, ErrMoving)
	}
	if err := cmp.Or(parcel.decode(&decoder{buf: c.Parcel}), a.roomFor(&parcel)); err != nil {
		return nil, fmt.Errorf("adopt move %d of shard %d: %w", c.Number, c.Shard, err)
	}
	for _, p := range parcel.parts.list {
		a.graft(p)
	}
	for slot, st := range parcel.slots.byNumber {
		st.standing = arriving
		a.slots.set(slot, st)
	}
	a.moves.in, a.moves.took = c.Transfer, noted(a.moves.took, c.Transfer)
	return nil, nil
}

// roomFor says why the shard cannot take a parcel in.
func (a *applied) roomFor(parcel *applied) error {
	if parcel.tails.rows > 0 || len(parcel.parts.lent) > 0 || a.parts.nextRef == 0 || uint64(a.parts.nextRef)+uint64(len(parcel.parts.list)) >= math.MaxUint32 {
		return ErrInvalidCommand
	}
	if slices.ContainsFunc(parcel.parts.list, func(p *part) bool { return a.parts.byKey[p.state.key] != nil }) {
		return ErrPartitionExists
	}
	for slot := range parcel.slots.byNumber {
		if own, ok := a.slots.byNumber[slot]; ok && own.standing != departed {
			return ErrPartitionExists
		}
	}
	if a.slots.bytes+parcel.slots.bytes > MaxCoordinatorBytes {
		return ErrCoordinatorFull
	}
	return nil
}

// graft takes a partition out of a parcel, under a new number. Its producers count as heard of
// now: the clocks of two shards do not compare.
func (a *applied) graft(p *part) {
	st, theirs := p.state, p.topic.cur
	st.ref, st.standing, p.hw = a.parts.nextRef, arriving, st.logEnd
	st.shares = st.shares.carried(math.MaxInt64)
	a.parts.nextRef++
	if p.topic = a.parts.topics[theirs.id]; p.topic == nil {
		p.topic = a.parts.addTopic(theirs)
	} else if p.topic.cur.revision < theirs.revision {
		p.topic.cur = theirs
	}
	for i := range st.producers.count {
		st.producers.at(i).lastTime = a.clock.now
		a.expiry.add(p, st.producers.at(i))
	}
	if t := st.transactions; t != nil {
		a.expiry.open += len(t.open)
	}
	a.parts.add(p)
}

func (c *Conclude) apply(s *stateMachine) (any, error) {
	a := &s.applied
	if c.Transfer != a.moves.in {
		return c.Number <= a.moves.took[c.Shard], nil
	}
	for _, p := range a.parts.standing(arriving) {
		if s.changes.touch(p); c.Given {
			p.own(a.parts.gen).standing = settled
		} else {
			a.remove(p)
		}
	}
	if c.Given {
		a.slots.turn(arriving, settled)
	} else {
		a.slots.turn(arriving, departed)
	}
	a.moves.in = Transfer{}
	return true, nil
}

func (c *ForgetTopic) apply(s *stateMachine) (any, error) {
	if tp := s.applied.parts.topics[c.Topic]; tp != nil {
		for _, p := range s.applied.parts.where(func(p *part) bool { return p.topic == tp }) {
			s.applyDelete(p)
		}
	}
	return nil, nil
}

// where lists the partitions of which something is true, by number.
func (t *table) where(is func(*part) bool) (list []*part) {
	for _, p := range t.list {
		if !p.gone && is(p) {
			list = append(list, p)
		}
	}
	return list
}

func (t *table) standing(is standing) []*part {
	return t.where(func(p *part) bool { return p.state.standing == is })
}

// frozen tells whether an item would change a partition that is leaving.
func (a *applied) frozen(it *item) bool {
	if a.moves.out.Number == 0 {
		return false
	}
	p := a.parts.byRef[it.ref]
	return p != nil && p.state.standing.frozen()
}

// writable says why a slot takes no writes.
func (l *slots) writable(slot uint32) error {
	if l.byNumber[slot].standing != settled {
		return fmt.Errorf("coordinator slot %d: %w", slot, ErrMoving)
	}
	return nil
}

// stand changes a slot's standing. Nothing else stays of one that has departed.
func (l *slots) stand(slot uint32, now standing) {
	st := l.byNumber[slot]
	if st.standing = now; now == departed {
		st = slotState{standing: departed}
	}
	l.set(slot, st)
}

// turn gives all slots of one standing another.
func (l *slots) turn(from, to standing) {
	for slot, st := range l.byNumber {
		if st.standing == from {
			l.stand(slot, to)
		}
	}
}

// Moves is what a Set tells of moves. Any goroutine may use it.
type Moves struct{ s *Set }

// MovesOf returns them.
func MovesOf(s *Set) Moves { return Moves{s} }

// Pending returns the move that is frozen here, given or not, and the one that is adopted and not concluded.
func (m Moves) Pending() (out, in Transfer) {
	m.s.mu.RLock()
	defer m.s.mu.RUnlock()
	return m.s.applied.moves.out, m.s.applied.moves.in
}

// Frozen lists the partitions that are on their way out, given or not.
func (m Moves) Frozen() (keys []Key) {
	m.s.mu.RLock()
	defer m.s.mu.RUnlock()
	for _, p := range m.s.applied.parts.where(func(p *part) bool { return p.state.standing.frozen() }) {
		keys = append(keys, p.state.key)
	}
	return keys
}

// Sealed tells whether all records of what is frozen are in the store: else no Decide gives it.
func (m Moves) Sealed() bool {
	m.s.mu.RLock()
	defer m.s.mu.RUnlock()
	return sealed(m.s.applied.parts.standing(leaving))
}

// Given lists the partitions that are given, and have not departed.
func (m Moves) Given() (list []metadata.Relocated) {
	m.s.mu.RLock()
	defer m.s.mu.RUnlock()
	a := &m.s.applied
	for _, p := range a.parts.standing(given) {
		list = append(list, metadata.Relocated{
			Topic: p.state.key.Topic, Partition: p.state.key.Partition, From: metadata.ShardID(a.ids.shard), To: metadata.ShardID(a.moves.out.Shard),
			FromBase: p.state.epochBase, ToBase: a.baseInTarget(p),
		})
	}
	return list
}

// Count rises with each move that is frozen or adopted here.
func (m Moves) Count() uint64 {
	m.s.mu.RLock()
	defer m.s.mu.RUnlock()
	n := m.s.applied.moves.last
	for _, number := range m.s.applied.moves.took {
		n += number
	}
	return n
}

// Any tells whether the shard has ever taken part in a move.
func (m Moves) Any() bool {
	m.s.mu.RLock()
	defer m.s.mu.RUnlock()
	return m.s.applied.moves.used
}

// Moving tells whether a partition is leaving or arriving, or has gone.
func (m Moves) Moving(k Key) bool {
	m.s.mu.RLock()
	defer m.s.mu.RUnlock()
	if p := m.s.applied.parts.byKey[k]; p != nil {
		return p.state.standing != settled
	}
	return m.s.applied.parts.lent[k] != nil
}

// Lent is what stays of a partition that was given away.
type Lent struct {
	Key   Key
	Topic string
	Ref   format.PartitionRef
	// The offsets [LogStart, End) are kept for it.
	LogStart, End int64
	// CleanedTo is how far compaction has come for them: it may be beyond End. They have Bytes at most.
	CleanedTo, Bytes int64
	// Heir is the shard that it went to, with EpochBase: this one, if it is back. It is 0 for
	// all but its last stay, and while it is arriving or given again.
	Heir      uint32
	EpochBase int32
}

// Lent lists them by number.
func (m Moves) Lent() (list []Lent) {
	m.s.mu.RLock()
	t := &m.s.applied.parts
	for k, stays := range t.lent {
		for i, p := range stays {
			st := p.state
			l := Lent{Key: k, Topic: p.topic.cur.name, Ref: st.ref, LogStart: st.logStart, End: st.logEnd, CleanedTo: st.cold.cleanedTo, Bytes: st.cold.bytes}
			switch back := t.byKey[k]; {
			case i < len(stays)-1:
			case back == nil:
				l.Heir, l.EpochBase = st.heir, st.epochBase
			case back.state.standing <= leaving:
				l.Heir, l.EpochBase = m.s.opt.Shard, back.state.epochBase
			}
			list = append(list, l)
		}
	}
	m.s.mu.RUnlock()
	slices.SortFunc(list, func(a, b Lent) int { return cmp.Compare(a.Ref, b.Ref) })
	return list
}
